package manage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/copies"
)

const (
	methodDelete = "manage.delete"
	// deleteTimeout is how long a host may take to release a copy, and to delete its files.
	deleteTimeout = 2 * time.Minute
)

// deletion is the argument of methodDelete. It is sent only when an operator has confirmed the loss of this VM in this generation (R11).
type deletion struct {
	forgotten
	Name  string           `json:"name"`
	Disks hypervisor.Disks `json:"disks"`
	// Former are the hosts that have no copy any more. They have only the devices that it has left.
	Former model.NodeSet `json:"former,omitempty"`
}

// planDelete plans to forget a VM, and then to have its hosts delete what they have released.
func (m *forgetCommand) planDelete(r request) (*plan, error) {
	p, err := m.planRemoval("delete", r.GetDeleteVm().GetVm())
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.engineCommand.VM)
	definition, _ := m.node.Definition(c.VM)
	forget := api.Command("forget", p.vm)
	switch absent := c.Hosts() & m.node.Pool().Members().Hosts &^ m.heard(); {
	case definition.Disks == nil:
		return nil, refuse(model.CodeInvalid, "Holdfast keeps no disks of "+p.vm+", so it has none to delete.", forget)
	case !absent.Empty() && !m.node.IsProbe(c.VM): // a probe guest's hosts delete its remains by themselves
		return nil, refuse(model.CodeNoAnswer, fmt.Sprintf("%s has a copy of %s, and does not respond. To remove the VM and keep its disks, use forget.",
			m.node.MemberName(absent.First()), p.vm), api.Command("status", p.vm))
	}
	if err := m.guardSnapshots(p, false); err != nil {
		return nil, err
	}
	hosts := c.Hosts() | copies.HostsWithOld(m.node, c.VM)
	for _, host := range m.node.MemberNames(hosts &^ c.Hosts() &^ m.heard()) {
		p.warning += fmt.Sprintf(" %s does not respond, so its old copy of %s is not deleted.", host, p.vm)
	}
	former := m.formerHosts(definition.Disks) &^ hosts
	for _, host := range m.node.MemberNames(former &^ m.heard()) {
		p.warning += fmt.Sprintf(" %s does not respond, and may still have the devices on which %s used to be.", host, p.vm)
	}
	names := m.namesOf((hosts | former) & m.heard())
	p.action, p.result = "delete "+p.vm+" with its disks", p.vm+" was deleted."
	p.consequence = fmt.Sprintf("%s and ALL ITS DATA would be deleted on %s. That cannot be undone. Devices that Holdfast did not create are kept.",
		p.vm, events.List(m.node.MemberNames((hosts|former)&m.heard())))
	p.followUp = func(ctx context.Context) error {
		p.command = "holdfast events" // it cannot be repeated
		kept, err := m.deleteOn(ctx, names, deletion{forgotten{c.VM, c.Gen}, definition.Name, *definition.Disks, former})
		if len(kept) > 0 {
			p.warning += " Not deleted: " + events.List(kept) + "."
		}
		return err
	}
	m.alsoEndMute(p)
	return p, nil
}

// formerHosts returns the hosts that once had some of these disks on devices of their own.
func (m *forgetCommand) formerHosts(disks *hypervisor.Disks) (hosts model.NodeSet) {
	for _, d := range disks.All() {
		for host := range d.FormerDevices {
			hosts = hosts.With(host)
		}
	}
	return hosts & m.node.Pool().Members().Hosts
}

// deleteOn has hosts delete their copies of a forgotten VM, and returns what they have kept. It must not be called in the loop.
func (m *forgetCommand) deleteOn(ctx context.Context, hosts map[model.NodeID]string, d deletion) (kept []string, err error) {
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		left, failure := cluster.Ask[deletion, []string](ctx, m.cfg.Cluster, host, methodDelete, &d, deleteTimeout)
		if failure != nil && d.Former.Has(host) { // as if it had not responded before, which does not prevent a deletion
			kept = append(kept, "what may be left on "+hosts[host])
			continue
		}
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("the pool no longer has %s, but its files may remain in disks.folder on %s: %w", d.Name, hosts[host], failure))
			continue
		}
		for _, path := range *left {
			kept = append(kept, path+" on "+hosts[host])
		}
	}
	return kept, err
}

// answerDelete is the other side of deleteOn.
func (m *forgetCommand) answerDelete(ctx context.Context, _ model.NodeID, d *deletion) (*[]string, error) {
	permit, err := mirror.Gate(&model.Proof{Confirmed: true})
	if err != nil {
		return nil, err
	}
	if d.Former.Has(m.node.Self()) {
		left, err := m.cfg.Volumes.DeleteFormer(permit, d.Name, &d.Disks)
		return &left, err
	}
	released, err := m.findReleased(ctx, &d.forgotten)
	if err != nil {
		return nil, err
	}
	kept, err := released.Delete(ctx, permit, d.Name, &d.Disks)
	return &kept, err
}
