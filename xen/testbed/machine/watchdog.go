package machine

import (
	"fmt"
	"time"

	"holdfast/xen/hypervisor"
)

// watchdog is Xen's: two timers that anybody may allocate, with a clock that goes on while the machine is frozen.
type watchdog struct {
	timers      [hypervisor.WatchdogTimers]watchdogTimer
	driftPPM    int
	record      []byte
	crashKernel bool
	hangTimeout *time.Duration // nil: as the manual advises
	expired     func()
}

type watchdogTimer struct {
	timer *time.Timer // nil: it is free
	ends  time.Time
}

// OnWatchdog sets what an expired timer does, which should be to cut the power. It must not call the machine.
func (m *Machine) OnWatchdog(expired func()) { m.change(func() { m.watchdog.expired = expired }) }

// LoadCrashKernel makes the hypervisor report a crash kernel, or none.
func (m *Machine) LoadCrashKernel(loaded bool) { m.change(func() { m.watchdog.crashKernel = loaded }) }

// SetHangTimeout changes what the hypervisor reports as the timeout of its NMI watchdog.
func (m *Machine) SetHangTimeout(d time.Duration) { m.change(func() { m.watchdog.hangTimeout = &d }) }

// DriftWatchdog lets the watchdog's clock run faster by so many parts per million, from now on.
func (m *Machine) DriftWatchdog(ppm int) {
	m.change(func() {
		before := m.watchdog.driftPPM
		m.watchdog.driftPPM = ppm
		for i, t := range m.watchdog.timers {
			if t.timer != nil {
				m.startTimer(i, time.Duration(float64(time.Until(t.ends))*(1+float64(before)/1e6)))
			}
		}
	})
}

// FreeTimers returns how many timers of the watchdog nobody has allocated.
func (m *Machine) FreeTimers() (n int) {
	m.change(func() {
		for _, t := range m.watchdog.timers {
			if t.timer == nil {
				n++
			}
		}
	})
	return n
}

// TakeTimer allocates a timer that does not expire soon, as another program would.
func (m *Machine) TakeTimer() (err error) {
	m.change(func() { _, err = m.allocateTimer(24 * time.Hour) })
	return err
}

func (m *Machine) allocateTimer(d time.Duration) (int, error) {
	for i, t := range m.watchdog.timers {
		if t.timer == nil {
			m.startTimer(i, d)
			return i + 1, nil
		}
	}
	return 0, hypervisor.ErrNoTimer
}

// startTimer takes a time on the watchdog's clock.
func (m *Machine) startTimer(i int, d time.Duration) {
	w := &m.watchdog
	m.freeTimer(i)
	d = time.Duration(float64(d) / (1 + float64(w.driftPPM)/1e6))
	var timer *time.Timer
	timer = m.lan.after(d, func() {
		if w.timers[i].timer == timer && w.expired != nil {
			w.expired()
		}
	})
	w.timers[i] = watchdogTimer{timer, time.Now().Add(d)}
}

func (m *Machine) freeTimer(i int) {
	if t := &m.watchdog.timers[i]; t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

func (m *Machine) resetWatchdog() {
	m.watchdog.record = nil
	for i := range m.watchdog.timers {
		m.freeTimer(i)
	}
}

// instant is a call that needs neither a device nor another process, and so does not hang with HangCalls.
func (p *Process) instant(do func(*watchdog) error) error {
	p.m.lan.mu.Lock()
	defer p.m.lan.mu.Unlock()
	if err := p.await(func() bool { return true }); err != nil {
		return err
	}
	return do(&p.m.watchdog)
}

var _ hypervisor.Watchdog = host{}

func (h host) AllocateTimer(seconds uint32) (timer int, err error) {
	err = h.p.instant(func(*watchdog) error {
		timer, err = h.p.m.allocateTimer(time.Duration(seconds) * time.Second)
		return err
	})
	return timer, err
}

func (h host) SetTimer(timer int, seconds uint32) error {
	return h.p.instant(func(w *watchdog) error {
		switch {
		case timer < 1 || timer > len(w.timers) || w.timers[timer-1].timer == nil:
			return fmt.Errorf("watchdog timer %d is not allocated", timer)
		case seconds == 0:
			h.p.m.freeTimer(timer - 1)
		default:
			h.p.m.startTimer(timer-1, time.Duration(seconds)*time.Second)
		}
		return nil
	})
}

func (h host) CrashKernelLoaded() (loaded bool, err error) {
	err = h.p.instant(func(w *watchdog) error {
		loaded = w.crashKernel
		return nil
	})
	return loaded, err
}

func (h host) HangTimeout() (timeout time.Duration, err error) {
	err = h.p.instant(func(w *watchdog) error {
		timeout = 3 * time.Second
		if w.hangTimeout != nil {
			timeout = *w.hangTimeout
		}
		return nil
	})
	return timeout, err
}

func (h host) StoreTimers(record []byte) error {
	return h.p.instant(func(w *watchdog) error {
		w.record = record
		return nil
	})
}

func (h host) LoadTimers() (record []byte, err error) {
	err = h.p.instant(func(w *watchdog) error {
		record = w.record
		return nil
	})
	return record, err
}
