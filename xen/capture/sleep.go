package capture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/xen/devicemodel"
	"holdfast/xen/hypercall"
	"holdfast/xen/hypervisor"
)

// When an HVM guest suspends to RAM, its device model tells Xen, which pauses the domain and resets its vCPUs (hvm_s3_suspend). The
// domain does not count as shut down, and only an HVM parameter shows that it sleeps. The guest answers no request then, and a
// checkpoint would not tell its twin that it sleeps. So it is woken first, as by xl trigger s3resume.

const (
	paramSleepState = 14 // HVM_PARAM_ACPI_S_STATE in hvm/params.h

	wakeTimeout = 10 * time.Second
	wakePoll    = 10 * time.Millisecond
)

// Sleeps reports whether an HVM guest has suspended to RAM.
func Sleeps(x *hypercall.Xen, d hypercall.Domain) (bool, error) {
	state, err := x.Param(d, paramSleepState)
	return state != 0, err
}

// Wake wakes an HVM guest if it sleeps, and returns when Xen runs it again.
func Wake(ctx context.Context, x *hypercall.Xen, d hypercall.Domain) error {
	sleeps, err := Sleeps(x, d)
	if err != nil || !sleeps {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	refusal := devicemodel.Wake(d) // harmless if something else has just woken the guest
	for sleeps && err == nil {
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("domain %d sleeps, and does not wake up", d), refusal)
		case <-time.After(wakePoll):
			sleeps, err = Sleeps(x, d)
		}
	}
	return err
}

// stopAwake is stop, but never leaves the guest stopped in its sleep.
func (g *Guest) stopAwake(ctx context.Context) error {
	if g.model == nil {
		return g.stop(ctx)
	}
	if err := Wake(ctx, g.xen, g.domain); err != nil {
		return err
	}
	if err := g.stop(ctx); err != nil {
		return err
	}
	sleeps, err := Sleeps(g.xen, g.domain)
	if sleeps {
		err = fmt.Errorf("domain %d: %w: it has just gone to sleep", g.domain, hypervisor.ErrStands)
	}
	if err != nil {
		return errors.Join(err, g.goOn())
	}
	return nil
}
