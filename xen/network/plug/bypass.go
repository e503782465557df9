package plug

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// bypass is a BPF program that lets packets skip the plug until a deadline. The kernel reads the clock for each packet, so the deadline
// holds whatever becomes of the daemon.
type bypass struct {
	program *ebpf.Program
	memory  []byte
	shared  *bypassState // in memory
}

// bypassState is the only value of the program's map. It is mapped, because an update by system call may tear the deadline.
type bypassState struct {
	deadline  atomic.Int64  // nanoseconds of CLOCK_BOOTTIME
	sent      atomic.Uint32 // the program sets it for every packet
	dropBPDUs atomic.Uint32 // not 0: the program does for its packets what the queue's filter does for the others
}

func bypassInstructions(state *ebpf.Map) asm.Instructions {
	checkSetting := asm.Instructions{
		asm.LoadMapValue(asm.R2, state.FD(), 0),
		asm.LoadMem(asm.R2, asm.R2, int16(unsafe.Offsetof(bypassState{}.dropBPDUs)), asm.Word),
		asm.JEq.Imm(asm.R2, 0, notBPDU),
	}
	checkDeadline := asm.Instructions{
		asm.FnKtimeGetBootNs.Call().WithSymbol(notBPDU),
		asm.LoadMapValue(asm.R1, state.FD(), 0),
		asm.StoreImm(asm.R1, int16(unsafe.Offsetof(bypassState{}.sent)), 1, asm.Word),
		asm.LoadMem(asm.R2, asm.R1, int16(unsafe.Offsetof(bypassState{}.deadline)), asm.DWord),
		asm.JSGE.Reg(asm.R0, asm.R2, "expired"),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_OK)),
		asm.Return(),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_PIPE)).WithSymbol("expired"), // on to the redirect
		asm.Return(),
	}
	return slices.Concat(checkSetting, dropBPDUInstructions(), checkDeadline)
}

// newBypass loads one whose deadline has passed. It needs Linux 5.8.
func newBypass() (*bypass, error) {
	state, err := ebpf.NewMap(&ebpf.MapSpec{
		Type: ebpf.Array, KeySize: 4, ValueSize: uint32(unsafe.Sizeof(bypassState{})), MaxEntries: 1, Flags: unix.BPF_F_MMAPABLE,
	})
	if err != nil {
		return nil, fmt.Errorf("create a BPF map: %w", err)
	}
	defer state.Close() // the program and the mapping keep it
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "holdfast_lease", Type: ebpf.SchedACT, Instructions: bypassInstructions(state)})
	if err != nil {
		return nil, fmt.Errorf("load a BPF program: %w", err)
	}
	memory, err := unix.Mmap(state.FD(), 0, unix.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map a BPF map: %w", err), program.Close())
	}
	return &bypass{program: program, memory: memory, shared: (*bypassState)(unsafe.Pointer(&memory[0]))}, nil
}

// openUntil sets the deadline. The kernel's clock is read first, so a delay in here can only make it earlier.
func (b *bypass) openUntil(end time.Time) error {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		return err
	}
	b.shared.deadline.Store(now.Nano() + int64(time.Until(end)))
	return nil
}

func (b *bypass) expire() { b.shared.deadline.Store(0) }

// takeSent reports whether a packet has come since the last call.
func (b *bypass) takeSent() bool { return b.shared.sent.Swap(0) != 0 }

func (b *bypass) action() netlink.Action {
	return &netlink.BpfAction{ActionAttrs: netlink.ActionAttrs{Action: netlink.TC_ACT_PIPE}, Fd: b.program.FD(), Name: "lease"}
}

// close leaves the program to the filter that has it, if any.
func (b *bypass) close() {
	_ = unix.Munmap(b.memory)
	_ = b.program.Close()
}
