package thinning

import (
	"errors"
	"fmt"
	"io"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// filterPriority comes after those of packet mirroring.
const filterPriority = 100

// kernel is what a Thinner has in the kernel.
type kernel struct {
	*table             // in memory
	memory             []byte
	fromGuest, toGuest *ebpf.Program
	injector           *ebpf.Program
	open               []io.Closer
}

// load creates the table and the programs. It needs Linux 5.12. Call close after an error too.
func (k *kernel) load(nic int) error {
	size := int(unsafe.Sizeof(table{}))
	shared, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Array, KeySize: 4, ValueSize: uint32(size), MaxEntries: 1, Flags: unix.BPF_F_MMAPABLE})
	if err != nil {
		return fmt.Errorf("create a BPF map: %w", err)
	}
	defer shared.Close() // the programs and the mapping keep it
	if k.memory, err = unix.Mmap(shared.FD(), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
		return fmt.Errorf("map a BPF map: %w", err)
	}
	k.table = (*table)(unsafe.Pointer(&k.memory[0]))
	if k.fromGuest, err = k.loadProgram(fromGuest(shared)); err != nil {
		return err
	}
	if k.toGuest, err = k.loadProgram(toGuest(shared)); err != nil {
		return err
	}
	k.injector, err = k.loadProgram(asm.Instructions{
		asm.Mov.Imm(asm.R2, int32(nic)),
		asm.Mov.Imm(asm.R3, unix.BPF_F_INGRESS),
		asm.FnCloneRedirect.Call(),
		asm.Return(),
	})
	return err
}

func (k *kernel) loadProgram(instructions asm.Instructions) (*ebpf.Program, error) {
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "holdfast_acks", Type: ebpf.SchedCLS, Instructions: instructions})
	if err != nil {
		return nil, fmt.Errorf("load a BPF program: %w", err)
	}
	k.open = append(k.open, program)
	return program, nil
}

// attach runs a program for all that a device sends, in place of the program of an earlier Thinner.
//
// A filter outlives the daemon, and the program must not: nobody would deliver the ACKs that it withholds. So the filter only jumps to
// it through a program array, which the kernel empties when its descriptor is closed.
func (k *kernel) attach(program *ebpf.Program, device int) error {
	array, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.ProgramArray, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err != nil {
		return fmt.Errorf("create a BPF program array: %w", err)
	}
	k.open = append(k.open, array)
	if err := array.Put(uint32(0), program); err != nil {
		return fmt.Errorf("fill a BPF program array: %w", err)
	}
	jump, err := k.loadProgram(asm.Instructions{
		asm.LoadMapPtr(asm.R2, array.FD()),
		asm.Mov.Imm(asm.R3, 0),
		asm.FnTailCall.Call(),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_UNSPEC)),
		asm.Return(),
	})
	if err != nil {
		return err
	}
	err = netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: device, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}})
	if err == nil || errors.Is(err, unix.EEXIST) {
		err = netlink.FilterReplace(&netlink.BpfFilter{
			FilterAttrs: netlink.FilterAttrs{LinkIndex: device, Parent: netlink.HANDLE_MIN_EGRESS, Priority: filterPriority, Handle: 1, Protocol: unix.ETH_P_ALL},
			Fd:          jump.FD(), Name: "thin-acks", DirectAction: true,
		})
	}
	if err != nil {
		return fmt.Errorf("attach a BPF program (module cls_bpf): %w", err)
	}
	return nil
}

// inject makes a frame arrive at the NIC as if the guest had just sent it. A socket could only send it in the other direction.
func (k *kernel) inject(frame []byte) error {
	result, err := k.injector.Run(&ebpf.RunOptions{Data: frame})
	if err == nil && result != 0 {
		err = fmt.Errorf("the card refuses the frame with code %d", int32(result))
	}
	return err
}

// close stops the programs.
func (k *kernel) close() {
	for _, object := range k.open {
		_ = object.Close()
	}
	if k.memory != nil {
		_ = unix.Munmap(k.memory)
	}
	*k = kernel{}
}
