package guestnet

import (
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
)

// Leaser is a NIC whose output can pass until a deadline that holds without the daemon. plug.Plug describes the methods.
type Leaser interface {
	Lease(until time.Time) error
	Sent() bool
}

// leaseLinger is how long the lease of a silent guest is renewed. Its next packet then waits for one barrier.
const leaseLinger = 5 * time.Second

// lease is the state of a guest's output lease.
type lease struct {
	markedAt    time.Time   // just before the newest mark, and so before any grant for its barrier
	until       time.Time   // zero: the NICs have no lease
	sentAt      time.Time   // when the guest was last found to have sent something
	expiry      *time.Timer // ends a lease that is not renewed, so that waiting output is noticed again
	unsupported bool
}

// Lease performs an EffectLease.
func (o *Output) Lease(length time.Duration) {
	l := &o.lease
	if length == 0 || l.unsupported || o.commit != committing {
		o.endLease()
		return
	}
	until := l.markedAt.Add(length)
	l.until = until
	o.run(func() error { return leaseAll(o.nics, until) }, o.leaseChanged)
	// Half of it is left for the barrier that renews it.
	time.AfterFunc(time.Until(until)-length/2, func() { o.checkLease(until) })
	if l.expiry == nil {
		l.expiry = time.AfterFunc(time.Until(until), func() { o.port.env.Node.Post(o.endExpiredLease) })
	} else {
		l.expiry.Reset(time.Until(until))
	}
}

func (o *Output) endExpiredLease() {
	if o.port.output == o && !time.Now().Before(o.lease.until) {
		o.endLease()
	}
}

func leaseAll(nics []NIC, until time.Time) error {
	for _, nic := range nics {
		if leaser, can := nic.(Leaser); can {
			if err := leaser.Lease(until); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *Output) leaseChanged(err error) {
	switch {
	case err == nil || o.port.output != o:
	case errors.Is(err, errors.ErrUnsupported):
		o.port.env.Say(events.LeaseUnavailable, events.Reason(err))
		o.lease.unsupported = true
		o.endLease()
	default:
		o.failed(err)
	}
}

func (o *Output) endLease() {
	if !o.lease.until.IsZero() {
		o.lease.until = time.Time{}
		o.run(func() error { return leaseAll(o.nics, time.Time{}) }, o.leaseChanged)
	}
}

// checkLease renews the lease that lasts until a time, or ends it if the guest has become silent. It is not for the loop.
func (o *Output) checkLease(until time.Time) {
	sent := false
	for _, nic := range o.nics {
		if leaser, can := nic.(Leaser); can && leaser.Sent() {
			sent = true
		}
	}
	env, l := o.port.env, &o.lease
	env.Node.Post(func() {
		if sent {
			l.sentAt = time.Now()
		}
		switch current := l.until.Equal(until); {
		case o.port.output != o:
		case current && time.Since(l.sentAt) >= leaseLinger:
			o.endLease()
		case current || sent && l.until.IsZero(): // the NIC will not report what Sent has
			env.Step(model.Event{Kind: model.EventOutput})
		}
	})
}
