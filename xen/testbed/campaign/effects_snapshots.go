package campaign

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor/xlcfg"
)

// effectOnSnapshots is for the commands about snapshots, clones and stored backups. It also tells the ledger what they mean, because
// they continue without their command line.
func (w *world) effectOnSnapshots(op *operation) func() bool {
	switch r := op.request.GetOrder().(type) {
	case *v1.DoRequest_TakeSnapshot:
		return w.effectOfTake(op)
	case *v1.DoRequest_DeleteSnapshot:
		return w.effectOfDeletion(op, w.snapshotsNamed(op.Vm, r.DeleteSnapshot.Snapshot))
	case *v1.DoRequest_RevertSnapshot:
		return w.effectOfReplacement(op, w.stateOfSnapshot(op, op.Vm, r.RevertSnapshot.Snapshot))
	case *v1.DoRequest_CloneVm:
		if r.CloneVm.Snapshot != "" {
			return w.effectOfClone(op, r.CloneVm.As, w.stateOfSnapshot(op, r.CloneVm.Vm, r.CloneVm.Snapshot))
		}
		op.data = w.vm(r.CloneVm.Vm).current
		op.owed = w.owedToImage(op.data)
		return w.effectOfClone(op, r.CloneVm.As, nil)
	case *v1.DoRequest_StoreBackup:
		return w.effectOfStoredBackup(op)
	case *v1.DoRequest_RestoreBackup:
		source, _ := w.readBackup(w.backupPath(r.RestoreBackup.Destination, r.RestoreBackup.Backup))
		if op.replaces() {
			return w.effectOfReplacement(op, source)
		}
		return w.effectOfClone(op, r.RestoreBackup.As, source)
	case *v1.DoRequest_AddBackupKey:
		return func() bool { return w.stored.has(0, recoveryKey) }
	case *v1.DoRequest_SetDestination:
		folder := strconv.Quote(w.backupPath(r.SetDestination.Name, ""))
		return func() bool {
			return w.stored.has(0, strconv.Quote(r.SetDestination.Name), folder) == (r.SetDestination.Folder != "")
		}
	}
	return nil
}

// stateOfSnapshot returns the disks of the snapshot that an operation reads: of those with its name, the one that is listed, or
// else the newest.
func (w *world) stateOfSnapshot(op *operation, vm, name string) diskState {
	named := w.snapshotsNamed(vm, name)
	if i := slices.IndexFunc(named, w.isListed); i >= 0 {
		return named[i].state
	}
	for _, s := range slices.Backward(named) {
		if s.hosts[op.owner] {
			return s.state
		}
	}
	w.violate(RuleUntrue, "%v was accepted, although that host never had the snapshot", op)
	return nil
}

// effectOfTake demands the files on each host that is in sync, unless something has disturbed the operation.
func (w *world) effectOfTake(op *operation) func() bool {
	return func() bool {
		s, c := w.snapshotOf(op), w.configs[op.Vm]
		lacks := func(m *machine) bool { return w.belongs(m) && c.InSync.Has(m.number()) && !s.hosts[m] }
		if s == nil || !s.promised {
			return false
		}
		return !slices.ContainsFunc(w.machines, lacks) || !w.undisturbed(op) || c.Gen != op.configs[op.Vm].Gen || s.mayBeGone()
	}
}

func (w *world) effectOfDeletion(op *operation, named []*snapshot) func() bool {
	for _, s := range named {
		s.deletions = append(s.deletions, op)
		// The member that got the command may not have heard of a snapshot that is new, or that a host has just entered again.
		known := !op.request.GetDeleteSnapshot().All || op.healthy && time.Since(s.seen) > spreadTime
		if w.isListed(s) && known {
			op.deletes = append(op.deletes, s)
		}
	}
	remains := func(s *snapshot) bool {
		holds := func(m *machine) bool { return w.belongs(m) && s.isOn(m) && (m == op.owner || !m.awaitsAdmission()) }
		return w.isListed(s) || w.undisturbed(op) && slices.ContainsFunc(w.machines, holds)
	}
	return func() bool { return !slices.ContainsFunc(op.deletes, remains) }
}

// checkDeletionWarns demands that an undisturbed deletion says so if a host still has the files.
func (w *world) checkDeletionWarns(op *operation) {
	for _, s := range op.deletes {
		holds := func(m *machine) bool { return w.belongs(m) && s.isOn(m) && m.awaitsAdmission() }
		if w.undisturbed(op) && slices.ContainsFunc(w.machines, holds) && !strings.Contains(op.Warning, "freed later") {
			w.violate(RuleUntrue, "%s has succeeded without a warning, but a host still has the files", op)
		}
	}
}

func (w *world) effectOfReplacement(op *operation, source diskState) func() bool {
	v, r := w.vm(op.Vm), &replacement{op: op, source: source}
	v.current.replacements, v.current.everReplaced = append(v.current.replacements, r), true
	boots := v.boots
	return func() bool { return v.boots > boots || op.overlapped && w.configs[op.Vm].Off }
}

// effectOfClone is for a new VM. source is nil for the present disks of another one.
func (w *world) effectOfClone(op *operation, as *v1.NewVM, source diskState) func() bool {
	v := w.vm(as.Name)
	o, boots := w.offer(v, source.writes(), false), v.boots
	o.clone, o.source = op, source
	return func() bool { return v.boots > boots || op.overlapped && w.configs[v.name].Off }
}

// recognizeClone reports whether a guest is the first of a clone, and checks what it has found.
func (w *world) recognizeClone(g *guest, o *offer) bool {
	hadData := len(g.vm.current.brought) > 0 || g.vm.current.blank || g.vm.current.speaker != nil
	switch {
	case o.source != nil && maps.EqualFunc(g.found, o.source, slices.Equal):
	case hadData: // the operation may have failed, and this is another VM of the name
		return false
	case o.source != nil:
		w.violate(RuleStale, "%s has other disks than the source of %v", g, o.clone)
	default:
		w.checkInstant("the clone "+g.vm.name, g.found, o.clone, g.started)
	}
	asked := cmp.Or(o.clone.request.GetCloneVm().GetAs(), o.clone.request.GetRestoreBackup().GetAs())
	for _, nic := range g.config.NICs() {
		if asked.GetDisconnected() && nic.Bridge != xlcfg.Disconnected {
			w.violate(RuleUntrue, "%s was to be disconnected, but is on the bridge %s", g, nic.Bridge)
		}
	}
	o.content, o.brought, o.first = g.view(), g.view(), g.view()
	o.first.keepOnly(func(x *write) bool { return x.disk == firstDisk }) // the others may be removed
	o.blank = len(o.content) == 0
	w.markClone(o.clone)
	return true
}
