package sharedstorage

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/lease"
	"holdfast/xen/hypervisor"
)

// The reasons why a host cannot fence itself.
var (
	errNoWatchdog  = errors.New("its hypervisor has no watchdog")
	errTimersInUse = errors.New("another program uses Xen's watchdog, and Holdfast needs both of its timers. " +
		"Disable xen-watchdog.service and whatever uses the module xen_wdt, or reboot if neither is active")
	errCrashKernel = errors.New("a crash kernel is loaded, which Xen's watchdog would start instead of resetting the host. " +
		"Unload it with kexec -p -u, and disable kdump")
	errHangUnnoticed = errors.New("a CPU that hangs could prevent the reset by Xen's watchdog. " +
		"Add watchdog watchdog_timeout=3 to Xen's command line, and reboot")
)

// maxHangTimeout is the longest timeout of Xen's NMI watchdog that the lease's margin covers.
const maxHangTimeout = 3 * time.Second

// parked is the timeout of a timer that is not needed: 34 years. Stopping it would free it, and another program could take it.
const parked = 1 << 30

// watchdog owns both timers of the hypervisor's watchdog, or neither. The timers outlive the daemon, and so does the record of their
// roles. A daemon that takes them over restarts only the timer that is not the guard, so a crash loop cannot extend a lease.
type watchdog struct {
	device   hypervisor.Watchdog // nil: there is none
	reserved bool
	timers   lease.Timers
}

// timersRecord is stored while the timers are reserved.
type timersRecord struct {
	Format int `json:"format"`
	Guard  int `json:"guard"`
	Next   int `json:"next"`
}

const timersFormat = 1

func parseTimers(record []byte) (lease.Timers, error) {
	var r timersRecord
	err := json.Unmarshal(record, &r)
	if err != nil || r.Format != timersFormat || min(r.Guard, r.Next) < 0 || max(r.Guard, r.Next) > hypervisor.WatchdogTimers ||
		r.Guard != 0 && r.Guard == r.Next {
		return lease.Timers{}, fmt.Errorf("this release does not understand the record %q", record)
	}
	return lease.Timers{Guard: r.Guard, Next: r.Next}, nil
}

// takeOver continues with the timers that an earlier daemon left, and does not touch them.
func (w *watchdog) takeOver() error {
	if w.device == nil {
		return nil
	}
	record, err := w.device.LoadTimers()
	if err != nil || len(record) == 0 {
		return err
	}
	w.timers, err = parseTimers(record)
	w.reserved = err == nil
	return err
}

func (w *watchdog) store(t lease.Timers) error {
	record, err := json.Marshal(timersRecord{timersFormat, t.Guard, t.Next})
	if err == nil {
		err = w.device.StoreTimers(record)
	}
	if err == nil {
		w.timers = t
	}
	return err
}

// running reports whether a timer will reset the host unless the daemon acts.
func (w *watchdog) running() bool { return w.timers != lease.Timers{} }

// armed reports whether a timer runs that only a granted renewal stops.
func (w *watchdog) armed() bool { return w.timers.Guard != 0 }

// reserve takes both timers, parked.
func (w *watchdog) reserve() (err error) {
	switch {
	case w.device == nil:
		return errNoWatchdog
	case w.reserved:
		return nil
	}
	var taken []int
	for len(taken) < hypervisor.WatchdogTimers && err == nil {
		var timer int
		if timer, err = w.device.AllocateTimer(parked); err == nil {
			taken = append(taken, timer)
		}
	}
	if errors.Is(err, hypervisor.ErrNoTimer) {
		err = errTimersInUse
	}
	if err == nil {
		err = w.store(lease.Timers{})
	}
	if w.reserved = err == nil; w.reserved {
		return nil
	}
	for _, timer := range taken {
		err = errors.Join(err, w.device.SetTimer(timer, 0))
	}
	return err
}

// check reserves the timers, and returns why they would not reset the host.
func (w *watchdog) check() error {
	if err := w.reserve(); err != nil {
		return err
	}
	loaded, err := w.device.CrashKernelLoaded()
	if loaded {
		return errCrashKernel
	}
	if err != nil {
		return err
	}
	timeout, err := w.device.HangTimeout()
	if err == nil && (timeout == 0 || timeout > maxHangTimeout) {
		return errHangUnnoticed
	}
	return err
}

// next starts the timer of a new round. After an error the round has none, and keep does nothing.
func (w *watchdog) next(timeout time.Duration) error {
	if err := w.reserve(); err != nil {
		return err
	}
	t := w.timers
	err := w.device.SetTimer(t.Start(), uint32(timeout/time.Second)) // rounded down: an early reset is safe
	if err == nil {
		err = w.store(t)
	}
	if err != nil {
		w.timers.Next = 0
	}
	return err
}

// keep makes the round's timer the guard, and parks the other one.
func (w *watchdog) keep() error {
	t := w.timers
	if t.Next == 0 {
		return nil
	}
	t.Keep()
	if err := w.store(t); err != nil {
		return err
	}
	return w.device.SetTimer(hypervisor.WatchdogTimers+1-t.Guard, parked) // also without an old guard: a crash in stop may have left it
}

// stop parks both timers.
func (w *watchdog) stop() error {
	if !w.reserved {
		return nil
	}
	if err := w.store(lease.Timers{}); err != nil {
		return err
	}
	return w.setAll(parked)
}

// release stops both timers and frees them for other programs.
func (w *watchdog) release() error {
	if !w.reserved {
		return nil
	}
	if err := w.stop(); err != nil { // first, because a timer without a record could never be stopped
		return err
	}
	if err := w.device.StoreTimers(nil); err != nil {
		return err
	}
	w.reserved = false
	return w.setAll(0)
}

func (w *watchdog) setAll(seconds uint32) (err error) {
	for timer := 1; timer <= hypervisor.WatchdogTimers; timer++ {
		err = errors.Join(err, w.device.SetTimer(timer, seconds))
	}
	return err
}
