package daemon

import (
	"fmt"
	"net/netip"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// Guests say what they have to say over this host's own network, or over the other host's when that is broken:
//
//	the host's network works ──EffectVia──► led through a tunnel to the other host, which carries it (EffectForward)
//	                         ◄─EffectAnnounce─
//
// What cannot be done is tried again with each glance, which also follows the tunnel when one of the networks between the hosts fails.

// way is where a VM's traffic goes. It belongs to the loop.
type way struct {
	via     model.NodeID      // the host that carries it for this one; NoNode: nobody does
	from    model.NodeID      // the host for which this one carries it; NoNode: for none; this one: that was not said yet, and an earlier life may have begun
	carried hypervisor.Tunnel // the one through which it comes; zero: none
	clear   bool              // no tunnel is left for it, also none of an earlier life
}

// glance is how often it is looked whether the guests' networks work.
const glance = 500 * time.Millisecond

// watchNetworks tells the engine when this host's way to its guests' networks breaks, or works again, and sees to tunnels. On a host
// with many guests the kernel takes a while to list its devices, for which the loop does not wait.
func (d *Daemon) watchNetworks() {
	for tick := time.Tick(glance); ; {
		select {
		case <-tick:
		case <-d.ctx.Done():
			return
		}
		guests := make(chan []hypervisor.Definition, 1)
		d.call(func() { guests <- d.tendWays() })
		select {
		case all := <-guests:
			works := d.lookAtNetworks(all)
			d.call(func() { d.connected(works) })
		case <-d.ctx.Done():
		}
	}
}

// tendWays sees to all tunnels, and returns the guests on whose networks they depend.
func (d *Daemon) tendWays() (guests []hypervisor.Definition) {
	for _, v := range d.vms {
		guests = append(guests, v.definition)
		v.tendWay()
		v.tendQuestions()
		v.tendLevel()
		v.tendThrottle()
	}
	return guests
}

// lookAtNetworks reports whether all networks of these guests work. What prevents a look is said once.
func (d *Daemon) lookAtNetworks(guests []hypervisor.Definition) bool {
	works, err := d.cfg.Hypervisor.Connected(guests)
	if text := fmt.Sprint(err); text != d.blind {
		if d.blind = text; err != nil {
			d.log.Error("the guests' networks cannot be looked at", "error", err)
		}
	}
	return works
}

// connected takes what came of a look at the guests' networks.
func (d *Daemon) connected(works bool) {
	if works == d.unplugged {
		d.unplugged = !works
		ev := model.Event{Kind: model.EventNIC}
		if works {
			ev.Flags = model.FlagOn
		}
		d.log.Info("the guests' networks", "work", works)
		d.step(&ev)
	}
}

// lead has another host carry the VM's traffic; NoNode: it takes this host's own network. The VM runs here, so that nobody else's is carried.
func (v *vm) lead(via model.NodeID) {
	v.way.via, v.way.from = via, model.NoNode
	v.tendWay()
	v.announce()
}

// carry has this host carry the VM's traffic for another one, or for none.
func (v *vm) carry(from model.NodeID) {
	v.way.from = from
	v.tendWay()
}

// tendWay makes the tunnels as they should be. One that ends goes first, because that in the other direction has the same number.
func (v *vm) tendWay() {
	v.tendCarried()
	if i := v.instance; i != nil && i.ready {
		v.failed("its way to the network", i.tendWay(v.d.tunnel(v.id, v.way.via)))
	}
}

// tendCarried makes the tunnel through which the traffic comes that is carried for another host.
func (v *vm) tendCarried() {
	w, h := &v.way, v.d.cfg.Hypervisor
	want, none := v.d.tunnel(v.id, w.from), hypervisor.Tunnel{}
	var err error
	switch {
	case w.from != model.NoNode && want != none && want != w.carried:
		w.clear = false // also if only some of its cards get there
		err = h.Carry(v.definition, want)
	case w.from == model.NoNode && !w.clear:
		want, err = none, h.Drop(v.id)
	default:
		return
	}
	if v.failed("carry its traffic for the other host", err); err == nil {
		w.carried, w.clear = want, want == none
	}
}

// tendWay leads the guest's traffic through a tunnel; zero: to this host's own network.
func (i *instance) tendWay(want hypervisor.Tunnel) error {
	none := hypervisor.Tunnel{}
	if i.ways && want == i.led || i.v.way.via != model.NoNode && want == none {
		return nil // it goes there, or there is no link for it at present
	}
	for _, card := range i.cards {
		lead := func() error { return card.Lead(want) }
		if want == none {
			lead = card.Back
		}
		if err := lead(); err != nil {
			return err
		}
	}
	i.ways, i.led = true, want
	return nil
}

// tunnel returns the tunnel to a member as networks are now: over the first A-link that works. There is none to nobody.
func (d *Daemon) tunnel(vm model.VMID, to model.NodeID) hypervisor.Tunnel {
	if to == model.NoNode {
		return hypervisor.Tunnel{}
	}
	for _, o := range d.node.Others() {
		for _, l := range []model.Link{model.LinkA1, model.LinkA2} {
			if o.ID != to || o.Up&(1<<l) == 0 {
				continue
			}
			here, err := netip.ParseAddrPort(d.member(d.cfg.Engine.ID).Addresses[l])
			there, e := netip.ParseAddrPort(d.member(to).Addresses[l])
			if err == nil && e == nil {
				return hypervisor.Tunnel{VM: vm, Here: here.Addr(), There: there.Addr()}
			}
		}
	}
	return hypervisor.Tunnel{}
}
