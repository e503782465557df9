package status

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/settings"
)

// addBackups describes a VM's scheduled backups, if it has at least half a schedule, or has had backups from one.
func (w *view) addBackups(v *v1.VM, c *pool.Config) {
	s, r := w.cfg.Placement.Policies().Schedule(w.node.DefinedName(c.VM)), backup.Read(w.node, c.VM)
	if s.To == "" && r.Last.To == "" && !w.lacksDestination(c.VM, r) {
		return
	}
	v.Backups = &v1.Backups{}
	if last := r.Last; last.To != "" {
		v.Backups.Last = &v1.Backups_Stored{Time: timestamppb.New(last.Time), Bytes: uint64(last.Bytes), To: last.To, Host: last.Host}
		v.Backups.Last.Verified = last.Verified
	}
	if !r.Verified.IsZero() {
		v.Backups.Verified = timestamppb.New(r.Verified)
	}
	if b, now := v.Backups, time.Now().In(settings.Read(w.node).Zone); s.To != "" {
		b.To, b.EverySeconds, b.At, b.Keep = s.To, uint32(s.Every.Seconds()), s.At, uint32(s.Keep)
		b.Overdue, b.Failure, b.Percent = r.Overdue(s, now), r.Failure, w.cfg.Backups.Percent(r)
		if next := r.Next(s, now); next.After(now) {
			b.Next = timestamppb.New(next)
		}
	}
}

// lacksDestination reports whether a VM has lost its schedule or has half of one, although nobody has turned its backups off.
func (w *view) lacksDestination(vm model.VMID, r backup.Record) bool {
	policies, name := w.cfg.Placement.Policies(), w.node.DefinedName(vm)
	lost := r.ID != "" && !policies.HasBackupChoice(name)
	return lost || policies.HasHalfSchedule(name)
}

// backupsToDo returns the items for backups that are not made, or not deleted.
func (w *view) backupsToDo(vms []*v1.VM) (items []todo.Item) {
	for _, v := range vms {
		b := v.Backups
		if b == nil {
			continue
		}
		c := w.node.Pool().VM(w.node.FindVM(v.Name))
		r := backup.Read(w.node, c.VM)
		set := api.Command("set", v.Name)
		if r.NotPruned != "" && b.To != "" {
			text := fmt.Sprintf("old backups of %s are not deleted in %s.", v.Name, r.NotPruned)
			items = append(items, todo.BackupNotPruned.Item(v.Name, "", text))
		}
		switch {
		case w.lacksDestination(c.VM, r):
			text := fmt.Sprintf("the backup of %s has no destination, so none is made. Choose one, or off: %s backup-to=NAME", v.Name, set)
			items = append(items, todo.BackupUnscheduled.Item(v.Name, "", text))
		case b.To != "" && !backup.Possible(w.node, &c):
			text := fmt.Sprintf("the backup of %s is impossible, because the pool mirrors none of its disks. "+
				"Back it up in another way, and run: %s backup-to=off", v.Name, set)
			items = append(items, todo.BackupImpossible.Item(v.Name, "", text))
		case b.GetFailure() != "":
			text := fmt.Sprintf("the backup of %s cannot be stored in %s. It is retried.", v.Name, b.Failure)
			items = append(items, todo.BackupFailing.Item(v.Name, "", text))
		case b.GetOverdue():
			text := fmt.Sprintf("the backup of %s is overdue. Check the events of %s.", v.Name, v.RunsOn)
			items = append(items, todo.BackupOverdue.Item(v.Name, "", text))
		}
	}
	return items
}
