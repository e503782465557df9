package daemon

import (
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// takeInventory tells the engine of the instances that an earlier life left. Its twins and what never ran are ended.
func (d *Daemon) takeInventory() error {
	for _, c := range d.node.Pool().VMs() {
		definition, known := d.definition(c.VM)
		if !known {
			continue
		}
		files, err := d.cfg.Hypervisor.SetAside(definition.Name)
		if err != nil {
			d.log.Error("this host may begin a guest of the pool's by itself when it boots", "vm", definition.Name, "error", err)
		}
		for _, file := range files {
			d.log.Warn("this host would have begun a guest of the pool's by itself when it boots", "vm", definition.Name, "set aside", file)
		}
	}
	all, err := d.cfg.Hypervisor.Remembered()
	if err != nil {
		return err
	}
	for _, r := range all {
		v := d.vm(r.VM)
		if v == nil || v.definition.Name != r.Name { // another VM may have the number by now
			d.log.Warn("a domain belongs to a VM that is not known", "vm", r.VM, "name", r.Name)
			continue
		}
		if r.Role != hypervisor.Standby && v.offline.endedBefore(r.Gen) {
			continue // somebody has started a guest of that name with xl
		}
		switch r.Role {
		case hypervisor.Instance:
		case hypervisor.Leaving:
			v.endAtLast(r.Domain, r.Gen)
			continue
		default:
			v.worker.add(func() { v.sweep(r.Domain) })
			continue
		}
		if err := v.takeOver(r.Domain, r.Gen); err != nil {
			if ended, _ := hasEnded(r.Domain); !ended {
				v.instance.abort(fmt.Errorf("take over its network buffer: %w", err))
				continue
			}
		}
		v.worker.add(v.instance.unpause)
		d.step(&model.Event{Kind: model.EventInstance, VM: r.VM, Gen: r.Gen})
	}
	return nil
}

// endAtLast ends a guest that an earlier life was about to end. Its disks may be gone, so the engine does not hear of it: it could have it go on.
func (v *vm) endAtLast(domain hypervisor.Domain, gen model.Gen) {
	v.failed("find all cards of a guest that is being ended", v.found(domain, gen)) // the toolstack takes them away first
	v.destroy(0)
}

// sweep ends a domain of an earlier life, with its plugs.
func (v *vm) sweep(domain hypervisor.Domain) {
	cards, err := domain.Cards()
	v.failed("find the plugs of an earlier life", err)
	if v.remove(domain) {
		v.each(cards, "remove a plug of an earlier life", hypervisor.Card.Remove)
	}
}

// A guest whose plugs cannot be taken over has to be ended, so that is tried more than once. All other guests wait meanwhile.
const plugTries, plugDelay = 3, 50 * time.Millisecond

// takeOver makes a domain that exists the VM's instance. What it says waits from now on.
func (v *vm) takeOver(domain hypervisor.Domain, gen model.Gen) error {
	err := v.found(domain, gen)
	for tries := 1; err != nil && tries < plugTries; tries++ {
		time.Sleep(plugDelay)
		v.instance.end()
		err = v.found(domain, gen)
	}
	if v.storage != nil {
		v.storage.offer(true)
	}
	return err
}

// found makes it that without its disks.
func (v *vm) found(domain hypervisor.Domain, gen model.Gen) (err error) {
	i := v.newInstance(gen)
	i.domain, i.ready = domain, true
	if i.cards, err = domain.Cards(); err != nil {
		return err
	}
	i.each("hold its output", hypervisor.Card.Hold)
	v.d.soon(i.listen) // when the engine knows the instance
	return nil
}

// unpause lets a guest run that an earlier daemon had paused to throttle it. That needs no decision of the pool: its output and its disk requests wait.
func (i *instance) unpause() {
	if ending, err := i.domain.State(); err == nil && ending == hypervisor.Alive && i.ctx.Err() == nil {
		i.v.failed("unpause the guest", i.domain.Run())
	}
}

// wakeUp lets the guest go on if it stands still and nobody wants that.
func (i *instance) wakeUp() {
	if ending, err := i.domain.State(); err == nil && ending == hypervisor.Suspended && !i.source.capturing.Load() && i.ctx.Err() == nil {
		i.v.failed("let the guest go on", i.domain.Run())
	}
}

// lookForEnded tells the engine of guests that ended by themselves. The hypervisor says when one may have. It is looked without that too, because a guest can
// end, or stand still, when the daemon is not done yet with what it does to it.
func (d *Daemon) lookForEnded() {
	for _, v := range d.vms {
		i := v.instance
		if i == nil || !i.ready {
			continue
		}
		ending, err := i.domain.State()
		if err != nil || ending == hypervisor.Alive {
			if i.ends {
				i.powerOff()
			}
			continue
		}
		if ending == hypervisor.Suspended {
			if !i.source.capturing.Load() { // an earlier life, or a capture that was given up, had asked for it
				v.worker.add(func() { i.wakeUp() })
			}
			continue
		}
		v.destroy(0)
		ev := model.Event{Kind: model.EventDied, Gen: i.gen}
		switch ending {
		case hypervisor.PoweredOff:
			ev.Flags = model.FlagOff
		case hypervisor.Rebooted:
			ev.Flags = model.FlagOn
		}
		v.tell(ev)
	}
}
