package transparent

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/xen/dom0/gueststate/linux"
)

var (
	// ErrBusy is wrapped when the guest is in the middle of something. It has to run for a moment.
	ErrBusy = errors.New("it was busy whenever it was paused")
	// ErrDraining is wrapped when a backend is in the middle of something. The guest may stay paused meanwhile.
	ErrDraining = errors.New("a backend did not finish its requests")

	errKernelChanged = errors.New("it runs another kernel than the one that was verified")
	errInClock       = fmt.Errorf("%w: a vCPU was reading the clock, which clocksource=tsc in the guest makes rare", ErrBusy)
	errOtherStack    = fmt.Errorf("%w: a vCPU was switching stacks", ErrBusy)
)

// Linux' segment selectors, and the size of its task and interrupt stacks.
const (
	kernelCS   = 0x10
	kernelSS   = 0x18
	stackBytes = 16 << 10
)

// checkLocks fails unless all of the locks are free.
func (k *kernel) checkLocks(locks []lock) error {
	v := virtual{space: k.space}
	var word [8]byte
	for _, l := range locks {
		if v.read(l.address, word[:l.size]); order.Uint64(word[:]) != 0 {
			return fmt.Errorf("%w: its kernel held %s", ErrBusy, l.name)
		}
	}
	return v.err
}

// checkCPU fails if a vCPU would carry a reading of this host's clock to the other host: it is inside the clock's code, or was interrupted
// there. perCPU is its offset for per-CPU variables, and stack is room for stackBytes.
func (k *kernel) checkCPU(c cpu, perCPU uint64, stack []byte) error {
	if c.inUserMode() {
		return nil
	}
	v := virtual{space: k.space}
	rip, rsp := c.get(cpuRIP), c.get(cpuRSP)
	irqTop, taskTop := v.uint64(perCPU+k.perCPU.irqStack), v.uint64(perCPU+k.perCPU.taskStack)
	if irqTop-rsp < stackBytes { // its top word leads back to the task's stack
		if k.inClock(&v, rip, rsp, irqTop, stack) {
			return errInClock
		}
		rip, rsp = 0, v.uint64(irqTop)
	}
	switch {
	case v.err != nil:
		return v.err
	case taskTop-rsp > stackBytes:
		return errOtherStack
	case k.inClock(&v, rip, rsp, taskTop, stack):
		return errInClock
	}
	return v.err
}

// inClock looks at the code that runs on a stack, and at all code that was interrupted on it. It does not take each word for a return
// address, because live stacks have stale ones.
func (k *kernel) inClock(v *virtual, rip, rsp, top uint64, room []byte) bool {
	stack := room[:(top-rsp)&^7]
	v.read(rsp, stack)
	word := func(offset uint64) uint64 {
		if offset >= uint64(len(stack)) || uint64(len(stack))-offset < 8 {
			return 0
		}
		return order.Uint64(stack[offset:])
	}
	// A function returns through a thunk, which may push one more word.
	inside := func(rip, offset uint64) bool {
		return k.isClockCode(rip) || k.isClockCode(word(offset)) || k.isClockCode(word(offset+8))
	}
	if inside(rip, 0) {
		return true
	}
	for frame := uint64(0); frame < uint64(len(stack)); frame += 8 { // an interrupt pushes SS, RSP, RFLAGS, CS and RIP
		if uint16(word(frame+8)) != kernelCS {
			continue
		}
		if interrupted := word(frame+24) - rsp; interrupted > frame && interrupted <= top-rsp && inside(word(frame), interrupted) {
			return true
		}
	}
	return false
}

func (k *kernel) isClockCode(address uint64) bool {
	return slices.ContainsFunc(k.clockCode, func(r linux.Range) bool { return r.Start <= address && address < r.End })
}
