package capture

import (
	"context"
	"errors"
	"fmt"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// emulated halts a guest around which a whole computer is emulated. Its processors stop first, then its device model: that writes into
// the guest's memory as well, and finishes what the guest had asked for.
type emulated struct {
	*cooperative // for the time in which the guest has drivers for Xen: firmware and boot loader never do
	model        devices
	// outside says that the last Stop did not ask the guest. It is then in no hypercall, even if it has loaded its drivers meanwhile.
	outside bool
}

// devices is what a device model does: devicemodel.Model.
type devices interface {
	Alive() error
	Stop() error
	Save() ([]byte, error)
	Continue() error
	PrepareNext()
	Watch(pid int) error
	Unchanged() []byte
	End() error
	Close() error
}

func newEmulated(willing *cooperative) (Halt, error) {
	model, err := devicemodel.Open(willing.domain)
	if err != nil {
		return nil, err
	}
	if err := model.Begin(); err != nil {
		return nil, errors.Join(err, model.Close())
	}
	return &emulated{cooperative: willing, model: model}, nil
}

func (e *emulated) Stop(ctx context.Context) error {
	drivers, err := e.xen.HasDrivers(e.domain)
	e.outside = !drivers
	switch {
	case err != nil:
	case drivers:
		err = e.cooperative.Stop(ctx)
	default:
		err = e.suspend(ctx)
	}
	if err != nil {
		return err
	}
	if err := e.model.Stop(); err != nil {
		return errors.Join(err, e.Resume()) // they may only have taken too long, and stop then
	}
	return nil
}

// suspend makes the guest stand still without its help. A processor that waits for the device model stands when that has answered.
func (e *emulated) suspend(ctx context.Context) error {
	if err := e.xen.Suspend(e.domain); err != nil {
		return err
	}
	err := await(ctx, e.xen, e.domain, nil, oftenLooks, e.model.Alive)
	if errors.Is(err, hypervisor.ErrStands) {
		err = errors.Join(fmt.Errorf("a device does not answer: %w", err), release(e.xen, e.store, e.domain))
	}
	return err
}

func (e *emulated) Devices() ([]byte, error) { return e.model.Save() }

func (e *emulated) Resume() error {
	if err := e.model.Continue(); err != nil {
		return err // a guest whose devices stand still must not run
	}
	if e.outside {
		return release(e.xen, e.store, e.domain)
	}
	return e.cooperative.Resume()
}

func (e *emulated) Close() error {
	return errors.Join(e.cooperative.Close(), e.model.End(), e.model.Close())
}

// Resume lets a guest go on that stands still, where it was, whoever stopped it.
func Resume(x *hypercall.Xen, store *xenstore.Store, d hypercall.Domain) error {
	info, err := x.Info(d)
	if err == nil && info.Emulated {
		err = devicemodel.Continue(d)
	}
	if err != nil {
		return err
	}
	return resumeAny(x, store, d)
}
