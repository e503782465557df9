package transparent

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// runner moves a vCPU through its kernel.
type runner struct {
	*guest
	*guestCPU
}

func (r runner) push(values ...uint64) {
	for _, value := range values {
		r.rsp -= 8
		r.PutUint64(r.rsp, value)
	}
}

// in returns an address in the middle of a function.
func (r runner) in(function string) uint64 { return r.at[function] + functionBytes/2 }

// call enters a function, which saves some registers.
func (r runner) call(function string) {
	r.push(r.rip, 1, 2, 3)
	r.rip = r.in(function)
}

// thunk leaves a function through the return thunk.
func (r runner) thunk() { r.rsp, r.rip = r.rsp+3*8, r.in("__x86_return_thunk") }

func (r runner) interrupt() {
	rsp := r.rsp
	r.rsp &^= 15
	r.push(0x18, rsp, 0x246, 0x10, r.rip)
	r.push(make([]uint64, 16)...)
	r.rip = r.in("handle_irq")
}

func (r runner) useIRQStack() {
	r.PutUint64(r.irqTop, r.rsp)
	r.rsp = r.irqTop
	r.call("handle_irq")
}

func TestSafePoints(t *testing.T) {
	inCallee := func(r runner) { r.call("xen_sched_clock"); r.call("pvclock_clocksource_read") }
	cases := []struct {
		name string
		want error
		run  func(r runner)
	}{
		{"idle", nil, func(runner) {}},
		{"user mode", nil, func(r runner) { r.user, r.rip, r.rsp = true, 0x401000, 0x7ffc0000 }},
		{"an interrupt elsewhere", nil, func(r runner) { r.interrupt(); r.useIRQStack() }},
		{"just behind the clock's code", nil, func(r runner) { r.rip = r.at["xen_steal_clock.cold"] + functionBytes }},
		{"an empty stack", nil, func(r runner) { r.rsp = r.taskTop }},
		{"a stale return address", nil, func(r runner) { r.push(r.in("xen_sched_clock"), 0, 0) }},
		{"a stale return address before 0x10", nil, func(r runner) { r.push(0x18, 5, 0x246, 0x10, r.in("xen_sched_clock"), 0, 0) }},
		{"a finished interrupt below the stack pointer", nil, func(r runner) {
			rip, rsp := r.rip, r.rsp
			inCallee(r)
			r.interrupt()
			r.rip, r.rsp = rip, rsp
		}},
		{"a stale interrupt stack", nil, func(r runner) {
			rip, rsp := r.rip, r.rsp
			r.useIRQStack()
			inCallee(r)
			r.rip, r.rsp = rip, rsp
		}},

		{"reading the clock", errInClock, inCallee},
		{"its first instruction", errInClock, func(r runner) { r.rip = r.at["pvclock_clocksource_read"] }},
		{"a cold part", errInClock, func(r runner) { r.call("xen_steal_clock.cold") }},
		{"on the interrupt stack", errInClock, func(r runner) { r.interrupt(); r.useIRQStack(); inCallee(r) }},
		{"interrupted there", errInClock, func(r runner) { inCallee(r); r.interrupt() }},
		{"interrupted there, with the handler on its own stack", errInClock, func(r runner) { inCallee(r); r.interrupt(); r.useIRQStack() }},
		{"a softirq interrupted there", errInClock, func(r runner) { r.interrupt(); r.useIRQStack(); inCallee(r); r.interrupt() }},
		{"two interrupts deep", errInClock, func(r runner) { inCallee(r); r.interrupt(); r.useIRQStack(); r.interrupt() }},
		{"the return thunk", errInClock, func(r runner) { inCallee(r); r.thunk() }},
		{"a thunk that has pushed a word", errInClock, func(r runner) { inCallee(r); r.thunk(); r.push(r.rip) }},
		{"interrupted in the thunk", errInClock, func(r runner) { inCallee(r); r.thunk(); r.interrupt(); r.useIRQStack() }},
		{"an unknown stack", errOtherStack, func(r runner) { r.rsp = r.area + 512 }},
	}
	for _, o := range kernels {
		p := protect(t, boot(options{Options: o, vcpus: 2}))
		for _, c := range cases {
			for id, cpu := range p.cpus {
				idle := *cpu
				c.run(runner{p.guest, cpu})
				require.ErrorIs(t, p.snapshot(), c.want, "%s: vCPU %d of %q", c.name, id, o.Release)
				*cpu = idle
				clear(p.Bytes(cpu.taskTop-stackBytes, stackBytes))
				clear(p.Bytes(cpu.irqTop+8-stackBytes, stackBytes))
			}
		}
	}
}

func TestHeldLockDelaysTheCheckpoint(t *testing.T) {
	for _, o := range kernels {
		p := protect(t, boot(options{Options: o, auxiliaryClocks: o == linux73}))
		locks := append([]string{"timekeeper_lock"}, kernelLocks...)
		if p.auxiliaryClocks {
			locks = append(locks, "aux_clock_mutex")
		}
		for _, name := range locks {
			require.NoError(t, p.snapshot())
			p.put(name, 0x100)
			err := p.source.Inspect(p.context())
			require.ErrorIs(t, err, ErrBusy)
			require.ErrorContains(t, err, name)
			p.put(name, 0)
		}
	}
}

// The handler may be that of an earlier request to suspend. Such a guest must not be stopped, and then resumed, from outside.
func TestGuestThatHandlesAWatchIsNotReady(t *testing.T) {
	p := protect(t, boot(options{}))
	p.put("xenwatch_mutex", 0x100)
	require.ErrorIs(t, p.source.Ready(), ErrBusy)
}

func TestMessageInTheStoreRingDelaysTheCheckpoint(t *testing.T) {
	p := protect(t, boot(options{}))
	for _, consumer := range []int{2048, 2056} {
		shared32(p.xen.page(storeFrame), consumer+4).Add(20)
		require.ErrorIs(t, p.snapshot(), ErrBusy)
		shared32(p.xen.page(storeFrame), consumer).Add(20)
		require.NoError(t, p.snapshot())
	}
}
