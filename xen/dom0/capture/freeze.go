package capture

import (
	"context"
	"errors"
	"fmt"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// pauser is the freezer of a guest without emulated I/O in flight, such as a PVH guest.
type pauser struct {
	xen    *hypercall.Xen
	domain hypercall.Domain
}

func (p pauser) freeze(context.Context) error { return p.xen.Pause(p.domain) }
func (p pauser) thaw() error                  { return unpause(p.xen, p.domain) }
func (p pauser) handOver() error              { return nil }

// suspender is the freezer of an HVM guest that may be using its device model. A pause would not wait for emulated I/O in flight, which the twin would then repeat.
type suspender struct {
	xen    processors
	store  *xenstore.Store
	domain hypercall.Domain
	model  devices
	// marked and unmarked say what is known about the outsideMark. An earlier daemon may have left it.
	marked, unmarked bool
}

// outsideMark exists while a guest with Xen's drivers is suspended from outside, and between such checkpoints. It tells the next daemon
// that the guest is not in its own hypercall, whose result it would otherwise write into RAX.
func outsideMark(d hypercall.Domain) string {
	return fmt.Sprintf("/local/domain/%d/holdfast/suspended-from-outside", d)
}

func (s *suspender) freeze(ctx context.Context) error {
	if info, err := s.xen.Info(s.domain); err != nil || info.Shutdown {
		return errors.Join(err, errors.New("it has stopped by itself"))
	}
	if !s.marked {
		s.unmarked = false
		if err := s.store.Write(outsideMark(s.domain), "1"); err != nil {
			return err
		}
		s.marked = true
	}
	if err := s.xen.Suspend(s.domain); err != nil {
		return err
	}
	err := await(ctx, s.xen, s.domain, nil, oftenLooks, s.model.Alive)
	if err == nil {
		return nil
	}
	if info, unknown := s.xen.Info(s.domain); unknown == nil && info.Shutdown && info.Reason != hypercall.Suspended {
		return err // a guest that has ended must not run again
	}
	if errors.Is(err, hypervisor.ErrStands) {
		err = fmt.Errorf("a device does not answer: %w", err)
	}
	return thawAfter(s, err)
}

func (s *suspender) thaw() error { return release(s.xen, s.store, s.domain) }

func (s *suspender) handOver() error {
	if s.unmarked {
		return nil
	}
	err := s.store.Remove(outsideMark(s.domain))
	s.marked, s.unmarked = false, err == nil
	return err
}

// resumeAny lets a suspended guest go on, whoever has suspended it.
func resumeAny(x processors, store *xenstore.Store, d hypercall.Domain) error {
	switch _, err := store.Read(outsideMark(d)); {
	case err == nil:
		return release(x, store, d)
	case errors.Is(err, xenstore.ErrMissing):
		return resume(x, store, d)
	default:
		return err
	}
}
