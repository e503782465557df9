package probe

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Linux reloads a task's vector registers only if another task has used them, which would hide damage. So a holder must be the last
// task before a suspend and the first after it: it has real-time priority, below the kernel threads that suspend the guest.
const (
	holderPriority  = 10
	suspendPriority = 50
)

// In each round a holder sleeps, which leaves its CPU to the service, and then spins, so that checkpoints also find it in user mode.
const (
	holderSleep = 3 * time.Millisecond
	holderSpin  = time.Millisecond
)

// The layout of an XSAVE area, from Intel's manual, volume 1, chapter 13.
const (
	xsaveMXCSR  = 24
	xsaveHeader = 512
	xsaveBytes  = 4 * pageSize // more than all components need

	tileConfig, tileData = 17, 18
)

// component is a part of the vector state, and its place in an XSAVE area.
type component struct {
	name         string
	number       uint
	offset, size int
}

var (
	sse = component{"SSE", 1, 160, 256}
	// extensions get their places from CPUID.
	extensions = []component{
		{name: "AVX", number: 2}, {name: "AVX-512", number: 5}, {name: "AVX-512", number: 6}, {name: "AVX-512", number: 7},
		{name: "AMX", number: tileConfig}, {name: "AMX", number: tileData},
	}
)

// registerKinds names what a holder checks.
func registerKinds(components []component) []string {
	names := []string{"general"}
	for _, c := range components {
		names = append(names, c.name)
	}
	return slices.Compact(names)
}

// round is the argument of holdRegisters. The assembly code knows its layout.
type round struct {
	// These are XSAVE areas: what is loaded, what is found at the end, and the initial state.
	pattern, found, initial *byte
	mask                    uint64 // of the components; 0: the CPU has only FXSAVE
	spins                   uint64
	sleep                   unix.Timespec
	general                 [10]uint64 // loaded before the spin, and stored after it
}

// holder keeps patterns in all registers of one CPU.
type holder struct {
	cpu            int
	components     []component
	pattern, found []byte
	general        [10]uint64
	round          round
}

func newHolder(cpu int, components []component, mask uint64) (*holder, error) {
	areas, err := mapMemory(3 * xsaveBytes)
	if err != nil {
		return nil, err
	}
	h := &holder{cpu: cpu, components: components, pattern: areas[:xsaveBytes], found: areas[xsaveBytes : 2*xsaveBytes]}
	initial := areas[2*xsaveBytes:]
	for _, area := range [][]byte{h.pattern, initial} {
		binary.LittleEndian.PutUint16(area, 0x37f) // x87's control word and MXCSR, as after a reset
		binary.LittleEndian.PutUint32(area[xsaveMXCSR:], 0x1f80)
	}
	binary.LittleEndian.PutUint64(h.pattern[xsaveHeader:], mask)
	for _, c := range components {
		fillComponent(c, h.pattern[c.offset:][:c.size])
	}
	for i := range h.general {
		h.general[i] = rand.Uint64()
	}
	h.round = round{pattern: &h.pattern[0], found: &h.found[0], initial: &initial[0], mask: mask}
	h.calibrate()
	return h, nil
}

func fillComponent(c component, state []byte) {
	if c.number != tileConfig {
		for i := range state {
			state[i] = byte(1 + rand.IntN(255))
		}
		return
	}
	state[0] = 1 // the only palette, in which each of eight tiles has 16 rows of 64 bytes
	for tile := range 8 {
		state[16+2*tile], state[48+tile] = 64, 16
	}
}

// calibrate sets the number of spins. It takes the fastest of some attempts, because the guest may be paused during one.
func (h *holder) calibrate() {
	const trial = 1 << 20
	h.round.spins = trial
	least := time.Hour
	for range 5 {
		began := time.Now()
		holdRegisters(&h.round)
		least = min(least, time.Since(began))
	}
	h.round.spins, h.round.sleep = uint64(trial*holderSpin/max(least, holderSpin/10))+1, unix.NsecToTimespec(int64(holderSleep))
}

// hold makes one round.
func (h *holder) hold() error {
	clear(h.found)
	h.round.general = h.general
	holdRegisters(&h.round)
	return h.compare()
}

func (h *holder) compare() error {
	if h.round.general != h.general {
		return fmt.Errorf("the general registers of vCPU %d changed from %x to %x", h.cpu, h.general, h.round.general)
	}
	for _, c := range h.components {
		want, got := h.pattern[c.offset:][:c.size], h.found[c.offset:][:c.size]
		for at := 0; at < c.size; at += 8 {
			if !bytes.Equal(want[at:at+8], got[at:at+8]) {
				return fmt.Errorf("the %s registers of vCPU %d were corrupted: %x became %x", c.name, h.cpu, want[at:at+8], got[at:at+8])
			}
		}
	}
	return nil
}

// preferSuspends lets the kernel threads that receive a request to suspend preempt the holders.
func preferSuspends() error {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is well-formed
	for _, process := range processes {
		if name := readText(process + "/comm"); name == "xenwatch" || name == "xenbus" {
			pid, _ := strconv.Atoi(filepath.Base(process))
			if err := setRealTime(pid, suspendPriority); err != nil {
				return err
			}
		}
	}
	return nil
}

// setRealTime sets the priority of a thread; 0 is the calling one.
func setRealTime(thread int, priority uint32) error {
	if err := unix.SchedSetAttr(thread, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: priority}, 0); err != nil {
		return fmt.Errorf("giving thread %d real-time priority: %w", thread, err)
	}
	return nil
}
