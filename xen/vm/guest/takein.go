package guest

import (
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestnet"
)

// TakeIn makes a running domain the instance of a VM that the pool is about to create. done is called in the loop; after an error the
// guest has been handed back by then. reserve claims its devices, outside the loop.
//
//	plug the NICs ─► attach the disks ─► done ─► the pool decides
//	      └──── error ──────┴──────── refusal ────────┴─► HandBack
func (h *Host) TakeIn(id model.VMID, definition hypervisor.Definition, d hypervisor.Domain, reserve func(context.Context) error, done func(error)) {
	h.forgetOrphan(definition.Name)
	v := h.add(id, definition)
	finish := func(err error) {
		if err == nil && v.running() == nil {
			err = fmt.Errorf("%s ended while it was being taken in", definition.Name)
		}
		if err != nil {
			h.HandBack(id, func() { done(err) })
			return
		}
		done(nil)
	}
	v.worker.Add(func() {
		var nics []guestnet.NIC
		err := reserve(v.env.Node.Context())
		if err == nil {
			nics, err = v.plugOpen(d)
		}
		features := v.featuresOf(d)
		v.env.Node.Post(func() {
			i := v.newInstance(0)
			i.Domain, i.nics, i.features = d, nics, features
			if i.begin(false); err != nil {
				finish(err)
				return
			}
			if v.env.Step(model.Event{Kind: model.EventInstance}); v.volume == nil {
				finish(nil)
				return
			}
			v.volume.Offer(true)
			v.volume.OnAttached(finish)
		})
	})
}

// plugOpen puts an open plug on each NIC of a domain: the guest is not the pool's yet, so its clients must not wait. With an error it
// returns the NICs that have a plug. It is for the worker.
func (v *VM) plugOpen(d hypervisor.Domain) ([]guestnet.NIC, error) {
	if err := forgetStop(d); err != nil {
		return nil, err
	}
	// The pool may create the VM and the daemon restart before the engine adopts the guest. The next daemon must not boot a second one.
	if err := d.Remember(hypervisor.Memory{VM: v.ID(), Role: hypervisor.Instance}); err != nil {
		return nil, err
	}
	if v.shared != nil {
		if err := v.shared.Track(d); err != nil {
			return nil, err
		}
	}
	nics, err := v.port.Plug(d)
	return nics, errors.Join(err, guestnet.Each(nics, guestnet.NIC.Pass))
}

// HandBack undoes TakeIn: the guest keeps running as it did before. done is called in the loop when its disks and NICs are free again,
// so that the operator can retry at once. Until then the VM's name stays reserved.
func (h *Host) HandBack(id model.VMID, done func()) {
	v := h.vms[id]
	if v == nil {
		done()
		return
	}
	var nics []guestnet.NIC
	if i := v.running(); i != nil {
		v.instance, nics = nil, i.nics
		i.cancel()
		i.output.Detach()
	}
	if v.volume != nil {
		v.volume.Withdraw()
		v.volume.Detach()
	}
	v.worker.Add(func() {
		if v.port.Unplug(nics); v.volume != nil {
			v.volume.Wait()
		}
		if v.shared != nil {
			v.shared.Untrack()
		}
		v.env.Node.Post(func() {
			delete(h.vms, id)
			v.env.Step(model.Event{Kind: model.EventDied, Flags: model.FlagOff})
			done()
		})
	})
}
