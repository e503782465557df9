package status

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/settings"
	"holdfast/xen/pool/snapshots"
)

// addSnapshots adds the snapshots of all VMs, and the to-dos about them.
func (w *view) addSnapshots(s *v1.StatusResponse) {
	for i, v := range s.Vms {
		c := &w.facts.VMs[i].Config
		for _, e := range snapshots.ReadCatalogue(w.node, c.VM).Snapshots {
			e.Holders = w.withoutReplaced(e.Holders)
			w.addSnapshot(v, c, &e)
		}
	}
	for id := range w.members.Hosts.All() {
		var unused []snapshots.Unused
		w.node.Read(snapshots.UnusedKey(id), &unused)
		for _, u := range unused {
			host := w.node.MemberName(id)
			text := fmt.Sprintf("%s has a snapshot of an earlier VM %s in %s. Delete that folder, or move it elsewhere.", host, u.VM, u.Folder)
			w.toDo = append(w.toDo, todo.SnapshotUnused.Item(u.VM, host, text))
		}
	}
}

// withoutReplaced leaves out the hosts that another machine has replaced. They cannot withdraw their snapshots themselves.
func (w *view) withoutReplaced(hosts model.NodeSet) model.NodeSet {
	for id := range (hosts &^ w.reached).All() {
		if strings.HasSuffix(w.node.MemberName(id), node.ReplacedName("", id)) {
			hosts = hosts.Without(id)
		}
	}
	return hosts
}

func (w *view) addSnapshot(v *v1.VM, c *pool.Config, e *snapshots.Entry) {
	s := &v1.VMSnapshot{
		Id: e.ID, Name: e.Name, Note: e.Note, Author: e.Author, Time: timestamppb.New(e.Time), Running: e.Running, Bytes: uint64(e.Bytes),
		Frozen: e.Frozen, Lost: e.Lost, Hosts: w.node.MemberNames(e.Intact()), Missing: map[string]string{}, Scheduled: e.IsScheduled(),
	}
	if !e.Expires.IsZero() {
		s.Expires = timestamppb.New(e.Expires)
	}
	v.Snapshots = append(v.Snapshots, s)
	for id := range (snapshots.Homes(c) &^ e.Holders).All() {
		host, why := w.node.MemberName(id), e.WhyMissing(c, id, w.reached)
		s.Missing[host] = why
		if why == e.Missing[id] && !e.Holders.Empty() { // the other reasons have to-dos of their own, or need none
			text := fmt.Sprintf("%s lacks the snapshot %s of %s: %s. It is copied automatically once that is resolved.", host, e.Name, v.Name, why)
			w.toDo = append(w.toDo, todo.SnapshotMissing.Item(v.Name, host, text))
		}
	}
	for id := range (e.Holders &^ e.Intact()).All() {
		s.Missing[w.node.MemberName(id)] = e.Fault(id)
		w.addSnapshotFault(v.Name, e, id)
	}
	if e.Holders.Empty() {
		command := api.Command("snapshot", "delete", v.Name, e.Name)
		text := fmt.Sprintf("no host has the snapshot %s of %s any more. If its disks are gone for good, run: %s", e.Name, v.Name, command)
		w.toDo = append(w.toDo, todo.SnapshotLost.Item(v.Name, "", text).WithCommand(command))
	}
}

// addSnapshotFault adds the to-do about a holder that is not intact.
func (w *view) addSnapshotFault(vm string, e *snapshots.Entry, holder model.NodeID) {
	host := w.node.MemberName(holder)
	kind, advice := todo.SnapshotDamaged, "They are repaired once a host that has them can be reached. Check the disk of "+host+"."
	switch {
	case e.Differing.Has(holder):
		kind = todo.SnapshotDiffers
		advice = fmt.Sprintf("Both versions are kept. On the host with the wrong one, move the folder whose name ends in %s out of .snapshots.", e.ID)
	case e.Intact().Empty():
		advice = "No host has all of it. If that lasts, copy what you need from its files, and run: " + api.Command("snapshot", "delete", vm, e.Name)
	}
	text := fmt.Sprintf("the snapshot %s of %s is not intact on %s: %s. %s", e.Name, vm, host, e.Fault(holder), advice)
	w.toDo = append(w.toDo, kind.Item(vm, host, text))
}

// addSnapshotSchedule describes that of a VM, if it has one.
func (w *view) addSnapshotSchedule(v *v1.VM, c *pool.Config) {
	s := w.cfg.Placement.Policies().SnapshotSchedule(w.node.DefinedName(c.VM))
	if s.To == "" {
		return
	}
	b := w.describeStanding(backup.ReadSnapshots(w.node, c.VM), s, time.Now().In(settings.Read(w.node).Zone))
	b.To, b.Percent = "", nil // only its operation has that on every member
	if b.Last != nil {
		b.Last.To = ""
	}
	v.SnapshotSchedule = b
}

// snapshotSchedulesToDo returns the items for scheduled snapshots that are not taken.
func snapshotSchedulesToDo(vms []*v1.VM) (items []todo.Item) {
	for _, v := range vms {
		switch b := v.SnapshotSchedule; {
		case b.GetFailure() != "":
			text := fmt.Sprintf("the scheduled snapshot of %s cannot be taken on %s. It is retried.", v.Name, b.Failure)
			items = append(items, todo.SnapshotFailing.Item(v.Name, "", text))
		case b.GetOverdue():
			text := fmt.Sprintf("the scheduled snapshot of %s is overdue. Check the events of %s, and whether a backup is reading the VM.", v.Name, v.RunsOn)
			items = append(items, todo.SnapshotOverdue.Item(v.Name, "", text))
		}
	}
	return items
}
