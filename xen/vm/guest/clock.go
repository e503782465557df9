package guest

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// Windows keeps local time in its real-time clock, and sets that when daylight saving time begins. Xen forgets the offset with the domain,
// so the pool stores it. A checkpoint has it already.

// clockInterval is how often the offset is read, besides at the guest's end. A change is lost if the host fails within that time.
const clockInterval = 30 * time.Second

// storedClock is a VM's document with the offset that its guest has set.
type storedClock struct {
	Seconds int64 `json:"seconds"`
	// Configured is what the configuration said then. An operator who changes that overrules the guest.
	Configured guestconfig.Clock `json:"configured"`
	// Past is that of the VM's number. A write can arrive after its VM was forgotten, and must not count for the next one.
	Past model.Gen `json:"past,omitempty"`
}

func clockKey(id model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: id, Number: node.DocumentClock}
}

// StoredClockOffset returns the offset that a VM's guest has set, if it has, and if its configuration has not changed the clock since.
func StoredClockOffset(n *node.Node, id model.VMID, configured guestconfig.Clock) (seconds int64, found bool) {
	var stored storedClock
	found = n.Read(clockKey(id), &stored) && stored.Configured == configured && stored.Past == n.Pool().Past(id)
	return stored.Seconds, found
}

// clock is what an instance knows of its real-time clock. It belongs to the loop.
type clock struct {
	exists     bool
	configured guestconfig.Clock
	first      *int64 // the offset at the first reading; nil: there was none
	readAt     time.Time
}

// clockOffset is StoredClockOffset, but includes a change that the pool has yet to commit.
func (v *VM) clockOffset(configured guestconfig.Clock) (seconds int64, found bool) {
	if u := v.unstoredClock; u != nil && u.Configured == configured {
		return u.Seconds, true
	}
	return StoredClockOffset(v.env.Node, v.ID(), configured)
}

// restoreClock precedes a boot. It is for the worker, which has read the clock of the previous guest by now.
func (i *instance) restoreClock() error {
	rtc := i.rtc()
	if rtc == nil {
		return nil
	}
	var seconds int64
	var found bool
	if err := i.vm.env.Node.Do(func() { seconds, found = i.vm.clockOffset(i.clock.configured) }); err != nil || !found {
		return err
	}
	return rtc.SetClockOffset(seconds)
}

func (i *instance) pollClock() {
	if i.clock.exists && time.Since(i.clock.readAt) >= clockInterval {
		i.clock.readAt = time.Now()
		i.vm.monitor.AddOnce("clock", i.readClock)
	}
}

// readClock is for the monitor or the worker, once the guest has run.
func (i *instance) readClock() {
	rtc := i.rtc()
	if rtc == nil {
		return
	}
	seconds, err := rtc.ClockOffset()
	if err == nil {
		i.vm.env.Node.Post(func() { i.noteClock(seconds) })
	} else if !errors.Is(err, hypervisor.ErrGone) {
		i.vm.env.Node.Log().Debug("cannot read the guest's clock", "vm", i.vm.env.Name, "error", err)
	}
}

// noteClock stores an offset that the guest has changed.
func (i *instance) noteClock(seconds int64) {
	v, n, c := i.vm, i.vm.env.Node, &i.clock
	if c.first == nil {
		c.first = &seconds
	}
	known, found := v.clockOffset(c.configured)
	switch {
	case found:
	case c.configured.Local: // it depends on the host's time zone
		known = *c.first
	default:
		known = c.configured.Offset
	}
	// The clock counts whole seconds, so a guest that writes back the right time moves it by one.
	unchanged := seconds >= known-1 && seconds <= known+1
	if unchanged || v.env.Config().Primary != n.Self() {
		return
	}
	next := &storedClock{Seconds: seconds, Configured: c.configured, Past: n.Pool().Past(v.ID())}
	v.unstoredClock = next
	go v.storeClock(next)
}

var errClockOutdated = errors.New("the offset is no longer this host's to store")

// storeClock gives up after a while, because the next reading tries again. It is not for the loop.
func (v *VM) storeClock(next *storedClock) {
	n := v.env.Node
	ctx, cancel := context.WithTimeout(n.Context(), clockInterval)
	defer cancel()
	err := n.Rewrite(ctx, func() (model.Command, error) {
		if v.unstoredClock != next || v.env.Config().Primary != n.Self() {
			return model.Command{}, errClockOutdated
		}
		return n.Write(clockKey(v.ID()), next), nil
	})
	if err != nil {
		n.Log().Debug("the guest's clock offset is not stored", "vm", v.env.Name, "reason", err)
	}
	n.Post(func() {
		if v.unstoredClock == next {
			v.unstoredClock = nil
		}
	})
}

// rtc returns the guest's clock chip, or nil if it has none.
func (i *instance) rtc() hypervisor.RealTimeClock {
	if i.Domain == nil || !i.clock.exists {
		return nil
	}
	return i.Domain.RTC()
}
