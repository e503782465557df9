package capture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
)

// When an HVM guest suspends to RAM, its device model tells Xen, which pauses the domain and resets its vCPUs (hvm_s3_suspend). The
// domain does not count as shut down, and only an HVM parameter shows that it sleeps. The guest answers no request then, and a
// checkpoint would not tell its twin that it sleeps. So it is woken first, as by xl trigger s3resume.

const (
	paramSleepState = 14 // HVM_PARAM_ACPI_S_STATE in hvm/params.h

	wakeTimeout  = 10 * time.Second
	wakePoll     = 10 * time.Millisecond
	stopAttempts = 3
)

// Sleeps reports whether an HVM guest has suspended to RAM.
func Sleeps(x *hypercall.Xen, d hypercall.Domain) (bool, error) {
	state, err := x.Param(d, paramSleepState)
	return state != 0, err
}

// Wake wakes an HVM guest if it sleeps, and returns when Xen runs it again. It fails only for a guest that is known to sleep on.
func Wake(ctx context.Context, x *hypercall.Xen, d hypercall.Domain) error {
	return newWaker(x, d).wake(ctx)
}

// stopAwake is stop, but never leaves the guest stopped in its sleep.
func (g *Guest) stopAwake(ctx context.Context) error {
	if g.model == nil {
		return g.stop(ctx)
	}
	return newWaker(g.xen, g.domain).stopAwake(ctx, g.stop, g.resume)
}

// waker wakes one guest.
type waker struct {
	domain  hypercall.Domain
	sleeps  func() (bool, error)
	request func(hypercall.Domain) error
}

func newWaker(x *hypercall.Xen, d hypercall.Domain) waker {
	return waker{domain: d, sleeps: func() (bool, error) { return Sleeps(x, d) }, request: devicemodel.Wake}
}

// asleep counts a guest as awake if Xen does not say, so that the question cannot fail a checkpoint or a shutdown. If the domain is
// gone, their next step finds that out.
func (w waker) asleep() bool {
	sleeps, err := w.sleeps()
	return err == nil && sleeps
}

func (w waker) wake(ctx context.Context) error {
	if !w.asleep() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	refusal := w.request(w.domain) // harmless if something else has just woken the guest
	for w.asleep() {
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("domain %d sleeps, and does not wake up", w.domain), refusal)
		case <-time.After(wakePoll):
		}
	}
	return nil
}

// stopAwake wakes the guest and stops it. It starts over if the guest has gone to sleep in between.
func (w waker) stopAwake(ctx context.Context, stop func(context.Context) error, resume func() error) error {
	for range stopAttempts {
		if err := w.wake(ctx); err != nil {
			return err
		}
		if err := stop(ctx); err != nil {
			return err
		}
		if !w.asleep() {
			return nil
		}
		if err := resume(); err != nil {
			return err
		}
	}
	return fmt.Errorf("domain %d: %w: it keeps going to sleep", w.domain, hypervisor.ErrStands)
}
