package transparent

import "math"

// A domain has two watchdog timers. Xen hands out the first free one, and does not tell dom0 which are in use. So the number comes from
// Linux' driver xen_wdt, whose variable wdt is the argument of its hypercalls: a struct sched_watchdog of sched.h.
const (
	watchdogTimers  = 2
	watchdogID      = 0
	watchdogTimeout = 4

	watchdogModule, watchdogVariable = "xen_wdt", "wdt"
)

// watchdogDriver finds the driver in a guest, which may load and unload it at any time.
type watchdogDriver struct {
	modules *moduleList // nil: the driver is built in, or the kernel has no modules
	// uevents is the address of the kernel's count of uevents. The module causes one before it can start a timer, and another before
	// its memory is freed.
	uevents uint64

	variable uint64 // 0: the guest has no driver
	foundAt  uint64 // the count at which that was so
}

func resolveWatchdog(r *resolver) watchdogDriver {
	switch {
	case r.has("xen_wdt_start"):
		return watchdogDriver{variable: r.symbol(watchdogVariable)}
	case r.has("modules"):
		return watchdogDriver{modules: resolveModules(r), uevents: r.symbol("uevent_seqnum")}
	}
	return watchdogDriver{}
}

// timer returns the number of the timer that a paused guest uses, or 0.
func (w *watchdogDriver) timer(v *virtual) uint32 {
	if w.locate(v); w.variable == 0 {
		return 0
	}
	id, timeout := v.uint32(w.variable+watchdogID), v.uint32(w.variable+watchdogTimeout)
	if id > watchdogTimers {
		v.fail("its watchdog has timer %d, which Xen does not have", id)
	}
	// The driver sets the timeout before the hypercall, and the number after it. In between, Xen may or may not have acted.
	if (id == 0) != (timeout == 0) {
		v.fail("%w: it was starting or stopping its watchdog", ErrBusy)
	}
	return id
}

// locate searches the modules again if they may have changed.
func (w *watchdogDriver) locate(v *virtual) {
	if w.modules == nil {
		return
	}
	uevents := v.uint64(w.uevents)
	if uevents == w.foundAt {
		return
	}
	if variable := w.modules.symbol(v, watchdogModule, watchdogVariable); v.err == nil {
		w.variable, w.foundAt = variable, uevents
	}
}

// watchdogCalls allocate the timers up to the guest's. They never fire unless the guest pings them, which gives them its own timeout.
// The first is always allocated, because a primary of an earlier release names none, and a program may use it without the driver.
func (s *setup) watchdogCalls() (calls []call) {
	for range max(s.Watchdog, 1) {
		calls = append(calls, call{"allocate its watchdog", callSched, []uint64{schedWatchdog}, words(0, math.MaxInt32)})
	}
	return calls
}
