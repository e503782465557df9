package netcheck

import (
	"net/netip"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/health"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/pool/settings"
)

const (
	// roundsPerDetection makes a round as long as node.PollInterval, with the default failure detection.
	roundsPerDetection = 4
	// minPeriod leaves a bond the time to fail over by itself.
	minPeriod = 125 * time.Millisecond
	// hostReferees is how many hosts are asked besides the witness. Of three, one is neither of the partners.
	hostReferees = 3
)

// facts are what the loop knew at one moment. They do not change.
type facts struct {
	netprobe.Pool
	applied    uint64 // the position in the pool's log
	guests     []netprobe.Guest
	subjects   health.Coverage // all VMs that have a partner
	partners   model.NodeSet
	management netip.Addr
	names      [model.MaxNode + 1]string

	linksUp     [model.MaxNode + 1]uint8
	carrierLost bool
	doubted     model.NodeSet // see guestnet.Probes
}

// Refresh implements guestnet.Probes.
func (c *Checker) Refresh() {
	n := c.cfg.Node
	f := *c.facts.Load()
	if f.Period == 0 || f.applied != n.Pool().Applied() {
		f = c.readPool()
	}
	f.Heard = 0
	for _, o := range n.Others() {
		if o.Heard && n.Members().Hosts.Has(o.ID) {
			f.Heard, f.linksUp[o.ID] = f.Heard.With(o.ID), o.Up
		}
	}
	f.carrierLost, f.NoCarrier, f.doubted = c.cfg.Uplink.CarrierLost()
	c.facts.Store(&f)
}

// notePool has a change of the pool followed at once. Any change of a VM's definition voids the evidence about it until then, even if
// its networks stay the same.
func (c *Checker) notePool(*pool.State) {
	started := c.facts.Load().Period != 0
	if !started || c.refreshPosted {
		return
	}
	c.refreshPosted = true
	c.cfg.Node.Soon(func() { // after the other listeners, on which Config.Local depends
		c.refreshPosted = false
		c.Refresh()
		select {
		case c.poolChanged <- struct{}{}:
		default:
		}
	})
}

func (c *Checker) readPool() facts {
	n := c.cfg.Node
	self, members := n.Self(), n.Members()
	f := facts{applied: n.Pool().Applied()}
	f.Period = max(n.FailureDetection()*time.Duration(c.cfg.Patience)/roundsPerDetection, minPeriod)
	f.Exempt = settings.Read(n).ProbeExempt
	address, _ := netip.ParseAddrPort(n.Member(self).Addresses[model.LinkManagement]) // without one, no uplink is shared
	f.management = address.Addr()

	for id := range members.Hosts.All() {
		f.names[id] = n.MemberName(id)
		if f.Referees.Len() < hostReferees {
			f.Referees = f.Referees.With(id)
		}
	}
	f.Referees = f.Referees.With(members.Witness).Without(self)

	f.VMs, f.subjects = map[model.VMID]netprobe.VM{}, health.Coverage{}
	// A VM that is off counts too, because REDUNDANT promises that it can be started on either host.
	for _, vm := range n.VMs() {
		partner := vm.Homes.Without(self).First()
		if !vm.Homes.Has(self) || partner == model.NoNode {
			continue
		}
		f.subjects[vm.VM] = health.Subject{Homes: vm.Homes, Definition: n.DefinitionRevision(vm.VM)}
		if definition, known := n.Definition(vm.VM); known {
			runsHere := vm.Primary == self && !vm.Off
			f.VMs[vm.VM] = netprobe.VM{Partner: partner, Redirectable: runsHere && vm.Level >= model.LevelHA}
			f.guests = append(f.guests, netprobe.Guest{VM: vm.VM, Definition: c.cfg.Local(definition)})
			f.partners = f.partners.With(partner)
		}
	}
	return f
}

// linkTo returns the link over which to ask a host. Management comes last, because it often fails together with the guests' network.
func (f *facts) linkTo(id model.NodeID) model.Link {
	for _, l := range []model.Link{model.LinkA1, model.LinkA2} {
		if f.linksUp[id]&(1<<l) != 0 {
			return l
		}
	}
	return model.LinkManagement
}
