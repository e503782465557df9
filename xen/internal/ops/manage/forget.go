package manage

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/internal/core/events"
)

// forgetCommand removes a VM from the pool.
type forgetCommand struct{ *core }

func (m *forgetCommand) inspectForget(ctx context.Context, r request) (planner, error) {
	m.checkCopies(ctx, r.GetForget().GetVm())
	return m.planForget, nil
}

// planRemoval starts the plan of a command that removes a VM from the pool.
func (m *forgetCommand) planRemoval(command, name string) (*plan, error) {
	p, err := m.planForVM(model.OrderForget, command, name)
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.order.VM)
	if hosts := m.cfg.Status.DivergedOn(c.VM); !hosts.Empty() && !m.node.IsProbe(c.VM) { // it would end a split brain without a choice
		return nil, refuse(model.CodeInvalid, m.cfg.Status.DescribeSplitBrain(&c, hosts), api.Command("status", p.vm))
	}
	if err := m.refuseWhileRestoring(&c); err != nil { // it would hand back half of an image
		return nil, err
	}
	p.prepare = func(ctx context.Context) error { return m.awaitShutdown(ctx, &c) }
	return p, nil
}

// planForget plans to remove a VM from the pool, and to hand its disks back.
func (m *forgetCommand) planForget(r request) (*plan, error) {
	p, err := m.planRemoval("forget", r.GetForget().GetVm())
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.order.VM)
	p.action, p.result = "remove "+p.vm+" from the pool", p.vm+" was removed from the pool. Its disks stay where they are."
	owner := model.NoNode
	if own, former := m.ownDisks(&c); own != nil && c.Off { // the engine refuses a VM that is not off
		owner, err = own.Host, m.planHandBack(p, &c, own, r.Force || former)
	}
	if definition, _ := m.node.Definition(c.VM); definition.Disks != nil {
		m.awaitRelease(p, (c.Homes|c.Former)&m.node.Pool().Members().Hosts, owner)
	}
	return p, err
}

// planHandBack adds to a plan what has to be said and recorded about the devices that a guest brought.
func (m *forgetCommand) planHandBack(p *plan, c *pool.Config, own *staleDisks, force bool) error {
	host, devices, stale := m.node.MemberName(own.Host), events.List(own.Devices), own.Newest != ""
	switch {
	case stale && c.Homes.Has(own.Host) && !force: // on a host without a copy, nothing could bring it up to date
		return refuseAs(codeStaleDisk, fmt.Sprintf("The disk of %s on %s (%s) is out of date: the newest data is on %s. "+
			"Wait until it has been resynced. To hand back the old disk anyway, add --force.",
			p.vm, host, devices, m.node.MemberName(c.Homes.Other(own.Host))), api.Command("status", p.vm))
	case stale:
		p.consequence = fmt.Sprintf("The disk of %s on %s (%s) is OUT OF DATE. The newest data is %s.", p.vm, host, devices, own.Newest)
		p.result += " " + p.consequence
	case c.BaseEpoch != 0 && c.Primary != own.Host: // no resync has followed the shutdown
		p.result += fmt.Sprintf(" The disk on %s has all acknowledged writes, but may lack the last writes of the shutdown. These are %s.",
			host, m.releasedCopy(c, c.Primary))
	}
	if !stale { // a resync may begin meanwhile, and must not be cut short
		p.renew = func(order *model.Order) bool {
			now, before := m.node.Pool().VM(c.VM), order.Expect
			order.Expect = now.Gen
			return now.Gen != before && now.InSync.Has(own.Host) == c.InSync.Has(own.Host)
		}
	}
	if stale || slices.ContainsFunc(m.staleDisks(), own.overlaps) {
		p.alsoPrepare(func(ctx context.Context) error {
			return m.node.Rewrite(ctx, func() (model.Order, error) {
				return m.node.Write(staleDisksKey, updateStale(m.staleDisks(), own, stale)), nil
			})
		})
	}
	return nil
}

// ownDisks returns the devices that a guest brought, or nil if there are none. Newest is empty if they have its newest data.
// former says that the copy has left them.
func (m *forgetCommand) ownDisks(c *pool.Config) (own *staleDisks, former bool) {
	definition, _ := m.node.Definition(c.VM)
	if definition.Disks == nil {
		return nil, false
	}
	own = &staleDisks{VM: definition.Name}
	for _, d := range definition.Disks.All() {
		for host, path := range d.Devices { // only the host that added the guest has any
			own.Host, own.Devices = host, append(own.Devices, path)
		}
	}
	if former = own.Devices == nil; former {
		for _, d := range definition.Disks.All() {
			for host, path := range d.FormerDevices {
				own.Host, own.Devices = host, append(own.Devices, path)
			}
		}
	}
	if own.Devices == nil {
		return nil, false
	}
	changed := m.cfg.Status.ChangedOn(c)
	newest := cmp.Or(changed, c.InSync) // what was written from dom0 came after all that the guest wrote
	if changed.Has(own.Host) && !c.InSync.Has(own.Host) {
		newest = c.InSync // an edit does not bring it up to date
	}
	switch {
	case newest.Has(own.Host) && !former:
	case newest.Has(c.Primary):
		own.Newest = m.releasedCopy(c, c.Primary)
	default:
		own.Newest = m.releasedCopy(c, newest.First())
	}
	return own, former
}

// releasedCopy says where the copy that a host made of a VM's disks will be after forget.
func (m *forgetCommand) releasedCopy(c *pool.Config, host model.NodeID) string {
	home, _ := m.cfg.Inventory.Home(c, host)
	folder := cmp.Or(home.Released, "the folder "+m.node.VMName(c.VM)+".released beside its other copies")
	return fmt.Sprintf("on %s, in %s", m.node.MemberName(host), folder)
}
