package campaign

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/memory"
)

// hypervisorOf is the hypervisor as one daemon process has it. It gives domains their guests, and keeps a killed process from creating,
// starting or ending any.
type hypervisorOf struct {
	*memory.Host
	m *machine
	p *process
}

var (
	errNoDomains = errors.New("xl create has failed")
	errNoKernel  = errors.New("the guest's kernel is missing")
)

// call does something with the mutex held, unless the process has ended.
func (h hypervisorOf) call(do func() error) (err error) {
	h.m.w.locked(func() {
		if err = h.p.ctx.Err(); err == nil {
			err = do()
		}
	})
	return err
}

// await is for a call that hangs until a fault has ended.
func (h hypervisorOf) await(ctx context.Context, ended func() bool) error {
	for !ended() {
		h.m.w.unlocked(func() { sleep(h.p.ctx, retryInterval) })
		if err := cmp.Or(h.p.ctx.Err(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (h hypervisorOf) Create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (d hypervisor.Domain, err error) {
	err = h.call(func() error {
		if err := h.await(ctx, func() bool { return !h.m.toolstackHangs }); err != nil {
			return err
		}
		if h.m.noDomains {
			return errNoDomains
		}
		if d, err = h.Host.Create(ctx, definition, remember); err != nil {
			return err
		}
		return h.m.newGuest(definition, d.(*memory.Domain))
	})
	return h.wrap(definition.Name, d), err
}

func (h hypervisorOf) Prepare(_ context.Context, definition hypervisor.Definition) error {
	return h.call(func() error {
		if h.m.noKernel || h.m.lacksProbeKernel(definition.Name) {
			return errNoKernel
		}
		return nil
	})
}

func (h hypervisorOf) CheckToolstack(ctx context.Context) error {
	return h.call(func() error {
		if h.m.toolstackSeems == "fails" {
			return errNoDomains
		}
		return h.await(ctx, func() bool { return !h.m.toolstackHangs || h.m.toolstackSeems == "works" })
	})
}

func (h hypervisorOf) Find(name string) (hypervisor.Domain, error) {
	d, err := h.Host.Find(name)
	return h.wrap(name, d), err
}

func (h hypervisorOf) Remembered() ([]hypervisor.Remembered, error) {
	all, err := h.Host.Remembered()
	for i, r := range all {
		all[i].Domain = h.wrap(r.Name, r.Domain)
	}
	return all, err
}

func (h hypervisorOf) wrap(name string, d hypervisor.Domain) (wrapped hypervisor.Domain) {
	h.m.w.locked(func() {
		if g := h.m.guests[name]; g != nil && d == hypervisor.Domain(g.domain) {
			wrapped = domain{g.domain, h, g}
		}
	})
	return wrapped
}

type domain struct {
	*memory.Domain
	h hypervisorOf
	g *guest
}

func (d domain) Twin() (hypervisor.Twin, error) {
	d.h.m.w.locked(func() { d.g.twin = true })
	return d.Domain.Twin()
}

func (d domain) Run() error {
	return d.h.call(func() error {
		canStart := func() bool { return !d.g.started.IsZero() || !d.g.qemuHangs && !d.h.m.toolstackHangs }
		if err := d.h.await(d.g.ctx, canStart); err != nil {
			return err
		}
		err := d.Domain.Run()
		if err == nil {
			d.g.start()
		}
		return err
	})
}

func (d domain) RecordStop(gen model.Gen) error {
	return d.h.call(func() error { return d.Domain.RecordStop(gen) })
}

// PowerOff only asks: the guest has something left to write.
func (d domain) PowerOff() error {
	return d.h.call(func() error {
		d.h.m.w.checkShutdown(d.g)
		d.g.askToShutDown()
		return nil
	})
}

func (d domain) AskToReboot() error {
	return d.h.call(func() error {
		d.g.reboots = d.g.reboots || d.g.shutdown.Err() == nil // a guest that is shutting down ignores it
		d.g.askToShutDown()
		return nil
	})
}

func (d domain) Destroy(ctx context.Context) error {
	return d.h.call(func() error {
		d.g.end()
		d.g.unnoticedUntil = time.Time{}
		return d.Domain.Destroy(ctx)
	})
}

// vmName returns the name in a VM's stored definition, or "".
func vmName(document string) string {
	var d hypervisor.Definition
	_ = json.Unmarshal([]byte(document), &d) // a VM whose definition is yet to come has no name
	return d.Name
}
