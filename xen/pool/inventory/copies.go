package inventory

import (
	"context"
	"errors"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/todo"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

// Broken returns why the copies of VMs on a host cannot be used, by the VM's name. For another host that is its last reply.
func (inv *Inventory) Broken(host model.NodeID) map[string]string {
	if host != inv.node.Self() {
		return inv.members[host].broken
	}
	found := map[string]string{}
	for _, v := range inv.cfg.Guests.All() {
		why := v.State().TwinFailure
		if disks := v.Volume(); disks != nil && disks.Failure() != "" {
			why = disks.Failure()
		}
		if why != "" {
			found[v.Definition().Name] = why
		}
	}
	return found
}

// BrokenToDo returns a to-do, without its text, for those in Broken whose cause has a code of its own.
func (inv *Inventory) BrokenToDo(host model.NodeID) map[string]todo.Item {
	if host != inv.node.Self() {
		return inv.members[host].brokenToDo
	}
	items := map[string]todo.Item{}
	for _, v := range inv.cfg.Guests.All() {
		if v.Volume() == nil {
			continue
		}
		if item, found := v.Volume().FailureToDo(v.Definition().Name); found {
			items[item.VM] = item
		}
	}
	return items
}

// KeptVersions returns the files in which a host keeps other versions of blocks for an operator, by VM.
func (inv *Inventory) KeptVersions(host model.NodeID) map[string]cluster.KeptVersions {
	if host != inv.node.Self() {
		return inv.keptVersions[host]
	}
	found := map[string]cluster.KeptVersions{}
	for _, v := range inv.cfg.Guests.All() {
		disks := v.Volume()
		if disks == nil {
			continue
		}
		var kept cluster.KeptVersions
		if paths := disks.KeptVersions(); len(paths) > 0 {
			kept.First, kept.Count = paths[0], len(paths)
		}
		if err := disks.UnsavedVersions(); err != nil {
			kept.Unsaved = err.Error()
		}
		if kept != (cluster.KeptVersions{}) {
			found[v.Definition().Name] = kept
		}
	}
	return found
}

// Corrupt is like Broken for the sectors that cannot be read because their data are corrupt.
func (inv *Inventory) Corrupt(host model.NodeID) map[string]string {
	if host != inv.node.Self() {
		return inv.members[host].corrupt
	}
	found := map[string]string{}
	for _, v := range inv.cfg.Guests.All() {
		if disks := v.Volume(); disks != nil {
			if sectors := disks.Corrupt(); sectors != "" {
				found[v.Definition().Name] = sectors
			}
		}
	}
	return found
}

// CorruptDigests returns volume.Volume.CorruptDigest for each copy on this host that has corrupt blocks.
func (inv *Inventory) CorruptDigests() map[model.VMID]uint32 {
	found := map[model.VMID]uint32{}
	for _, v := range inv.cfg.Guests.All() {
		if disks := v.Volume(); disks != nil && disks.Corrupt() != "" {
			found[v.ID()] = disks.CorruptDigest()
		}
	}
	return found
}

// Verified is like Broken for the time at which each copy was last verified in full. It is zero if that has not happened yet.
func (inv *Inventory) Verified(host model.NodeID) map[string]time.Time {
	if host != inv.node.Self() {
		return inv.members[host].verified
	}
	times := map[string]time.Time{}
	for _, v := range inv.cfg.Guests.All() {
		if disks := v.Volume(); disks != nil {
			times[v.Definition().Name] = disks.Verified()
		}
	}
	return times
}

// Stale is like Broken for the VMs whose copy may lack data, although the log counts it as in sync.
func (inv *Inventory) Stale(host model.NodeID) (vms []model.VMID) {
	if host != inv.node.Self() {
		return inv.members[host].stale
	}
	for _, v := range inv.cfg.Guests.All() {
		if disks := v.Volume(); disks != nil && disks.Stale() {
			vms = append(vms, v.ID())
		}
	}
	return vms
}

// noteStale records what a member has said about a single copy. If the member fails before its next report, forget still has to know.
func (m *Member) noteStale(id model.VMID, stale bool) {
	m.stale = slices.DeleteFunc(slices.Clone(m.stale), func(other model.VMID) bool { return other == id })
	if stale {
		m.stale = append(m.stale, id)
	}
}

// reportCopies adds what is wrong with this host's copies to a reply.
func (inv *Inventory) reportCopies(r *cluster.Reply) {
	self := inv.node.Self()
	r.Broken, r.Corrupt, r.Stale = inv.Broken(self), inv.Corrupt(self), inv.Stale(self)
	r.BrokenToDo, r.Verified = inv.BrokenToDo(self), inv.Verified(self)
}

// PrepareGrowth has a home of a VM prepare its copy for larger disks. It is not for the loop.
func (inv *Inventory) PrepareGrowth(ctx context.Context, home model.NodeID, vm model.VMID, disks *hypervisor.Disks) error {
	r, err := inv.cfg.Cluster.Call(ctx, home, cluster.Request{Grow: &cluster.GrowRequest{VM: vm, Disks: disks}})
	switch {
	case err != nil:
		return err
	case r.Grow == nil:
		return errors.New("it has not answered the request")
	case *r.Grow != "":
		return errors.New(*r.Grow)
	}
	return nil
}

// answerGrow is the other side of PrepareGrowth.
func (inv *Inventory) answerGrow(q *cluster.GrowRequest) error {
	var disks *volume.Volume
	if err := inv.node.Do(func() {
		if v := inv.cfg.Guests.Get(q.VM); v != nil {
			disks = v.Volume()
		}
	}); err != nil {
		return err
	}
	if disks == nil || q.Disks == nil {
		return errors.New("it has no copy of the disks")
	}
	return disks.PrepareGrowth(q.Disks)
}
