package daemon

import (
	"errors"
	"fmt"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

// Taking in a running guest waits for the hypervisor and for block devices, either of which can stall. The loop sends the heartbeats of every VM, so it
// only starts each step and is called back:
//
//	inspect ─► plan ─► plug the NICs ─► attach the disks ─► the pool decides
//	(caller)   (loop)  (VM worker)      (storage opener)
//	                         └──── error ──────┴──── refusal ─────┴─► handBack ─► answer

// candidate is what this host found out about a guest that an operator wants to protect. Each error belongs to the field before it.
type candidate struct {
	guest     *guest
	configErr error

	domain    hypervisor.Domain // nil if the guest does not run here
	domainErr error

	autostart    string // the file that makes the host start the guest at boot, if any
	autostartErr error

	disks    *hypervisor.Disks
	disksErr error

	stale *staleDisks // nil unless forget handed one of its disks back out of date
}

// inspectCandidate reads the configuration of a protect order and looks at the guest's domain and disks. It returns nil if the order has no configuration.
// It must not be called in the loop.
func (d *Daemon) inspectCandidate(r *v1.Protect) (*candidate, error) {
	if r.GetConfig() == "" {
		return nil, nil
	}
	c := &candidate{}
	c.guest, c.configErr = readNewGuest(r.Vm, r.Config)
	if c.configErr != nil || d.cfg.Hypervisor == nil {
		return c, nil
	}
	if c.domain, c.domainErr = d.cfg.Hypervisor.Find(r.Vm); c.domain != nil {
		var traits hypervisor.Traits
		traits, c.domainErr = c.domain.Traits()
		c.guest.running = &traits
	}
	c.autostart, c.autostartErr = d.cfg.Hypervisor.Boots(r.Vm)
	var protected []hypervisor.Definition
	var stale []staleDisks
	if err := d.inLoop(func() { protected, stale = d.homedHere(), d.staleDisks() }); err != nil {
		return nil, err
	}
	c.disks, c.disksErr = d.operators.disks(c.guest, protected)
	c.stale = d.findStale(stale, c.disks)
	if c.disks != nil {
		c.disksErr = d.describeDisks(c.guest, c.domain, c.disks)
	}
	return c, nil
}

// homedHere returns the definitions of the VMs that have a copy on this host.
func (d *Daemon) homedHere() (all []hypervisor.Definition) {
	for _, c := range d.node.Pool().VMs() {
		if definition, known := d.definition(c.VM); known && c.Homes.Has(d.cfg.Engine.ID) {
			all = append(all, definition)
		}
	}
	return all
}

// takeIn makes a running domain the instance of a VM that is about to be created. done is called in the loop; after an error the guest has been handed
// back by then.
func (d *Daemon) takeIn(id model.VMID, definition hypervisor.Definition, domain hypervisor.Domain, done func(error)) {
	v := d.newVMOf(id, definition)
	finish := func(err error) {
		if err == nil && v.instance == nil {
			err = fmt.Errorf("%s ended while it was being taken in", definition.Name)
		}
		if err != nil {
			d.handBack(id, func() { done(err) })
			return
		}
		done(nil)
	}
	v.worker.add(func() {
		cards, err := v.plug(domain)
		d.call(func() {
			i := v.newInstance(0)
			i.domain, i.cards, i.ready, i.holds = domain, cards, true, false
			if err != nil {
				finish(err)
				return
			}
			d.step(&model.Event{Kind: model.EventInstance, VM: id})
			s := v.storage
			if s == nil {
				finish(nil)
				return
			}
			s.offer(true)
			s.opener.add(func() {
				err := s.attached.err
				d.call(func() { finish(err) })
			})
		})
	})
}

// plug puts an open plug on each NIC of a domain: the guest is not the pool's yet, so its clients must not wait. With an error it returns the NICs that
// have a plug. It runs on the worker.
func (v *vm) plug(domain hypervisor.Domain) ([]hypervisor.Card, error) {
	// The pool may create the VM and the daemon restart before the engine adopts the guest. The next daemon must not boot a second one.
	if err := domain.Remember(hypervisor.Memory{VM: v.id, Role: hypervisor.Instance}); err != nil {
		return nil, err
	}
	cards, err := domain.Cards()
	for _, card := range cards {
		err = errors.Join(err, card.Pass())
	}
	return cards, err
}

// handBack undoes takeIn: the guest keeps running as it did before. done is called in the loop when its disks and NICs are free again, so that the
// operator can retry at once. Until then the VM's name stays reserved.
func (d *Daemon) handBack(id model.VMID, done func()) {
	v := d.vms[id]
	if v == nil {
		done()
		return
	}
	var cards []hypervisor.Card
	if i := v.instance; i != nil {
		v.instance, cards = nil, i.cards
		i.end()
	}
	s := v.storage
	if s != nil {
		s.withdraw()
		s.detach()
	}
	v.worker.add(func() {
		v.each(cards, "take its plug away", hypervisor.Card.Remove)
		if s != nil {
			s.opener.wait()
		}
		d.call(func() {
			delete(d.vms, id)
			d.step(&model.Event{Kind: model.EventDied, VM: id, Flags: model.FlagOff})
			done()
		})
	})
}
