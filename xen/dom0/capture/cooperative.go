package capture

import (
	"context"
	"errors"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// processors is what the hypervisor does to those of a guest: hypercall.Xen.
type processors interface {
	Info(d hypercall.Domain) (hypercall.Info, error)
	HasDrivers(d hypercall.Domain) (bool, error)
	Suspend(d hypercall.Domain) error
	SetResult(d hypercall.Domain, value uint64) error
	Resume(d hypercall.Domain) error
}

// cooperative halts a guest that has Xen's drivers: it is asked by xenstore, quiets its devices and suspends itself.
type cooperative struct {
	xen      processors
	store    *xenstore.Store
	domain   hypercall.Domain
	released chan struct{} // some domain stopped
	end      func() error
}

func newCooperative(x processors, store *xenstore.Store, d hypercall.Domain) *cooperative {
	return &cooperative{xen: x, store: store, domain: d, released: make(chan struct{}, 1)}
}

// Stop asks the guest and waits.
func (c *cooperative) Stop(ctx context.Context) error {
	if c.end == nil {
		end, err := c.store.Watch(xenstore.DomainReleased, func(string) {
			select {
			case c.released <- struct{}{}:
			default:
			}
		})
		if err != nil {
			return err
		}
		c.end = end
	}
	if err := Ask(ctx, c.store, c.domain, suspend); err != nil {
		return err
	}
	err := await(ctx, c.xen, c.domain, c.released, rareLooks, func() error { return nil })
	if errors.Is(err, hypervisor.ErrStands) {
		err = errors.Join(err, c.takeBack())
	}
	return err
}

// takeBack withdraws the request. A guest that has seen it already suspends itself all the same, and is let go on.
func (c *cooperative) takeBack() error {
	_, err := withdraw(c.store, c.domain, suspend)
	return err
}

// Devices returns nothing: there is no device model.
func (c *cooperative) Devices() ([]byte, error) { return nil, nil }

// cancelled is what the guest's hypercall returns where it goes on: its devices are as they were. In a copy it returns 0.
const cancelled = 1

func (c *cooperative) Resume() error { return resume(c.xen, c.store, c.domain) }

// resume lets the processors of a suspended guest go on where they were.
func resume(x processors, store *xenstore.Store, d hypercall.Domain) error {
	drivers, err := x.HasDrivers(d)
	if err == nil && drivers {
		err = x.SetResult(d, cancelled)
	}
	if err != nil {
		return err
	}
	return release(x, store, d)
}

// release is resume, and leaves the guest's registers as they are.
func release(x processors, store *xenstore.Store, d hypercall.Domain) error {
	if err := x.Resume(d); err != nil {
		return err
	}
	return store.Resumed(d)
}

func (c *cooperative) Close() error {
	if c.end == nil {
		return nil
	}
	return c.end()
}
