package status

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/todo"
	"holdfast/xen/internal/pool/backup"
	"holdfast/xen/internal/pool/settings"
)

// addBackups describes a VM's scheduled backups, if it has a schedule or has had backups from one.
func (w *view) addBackups(v *v1.VM, c *pool.Config) {
	s, r := w.cfg.Placement.Policies().Schedule(w.node.DefinedName(c.VM)), backup.Read(w.node, c.VM)
	if s.To == "" && r.Last.To == "" {
		return
	}
	v.Backups = &v1.Backups{}
	if last := r.Last; last.To != "" {
		v.Backups.Last = &v1.Backups_Stored{Time: timestamppb.New(last.Time), Bytes: uint64(last.Bytes), To: last.To, Host: last.Host}
	}
	if b, now := v.Backups, time.Now().In(settings.Read(w.node).Zone); s.To != "" {
		b.To, b.EverySeconds, b.At, b.Keep = s.To, uint32(s.Every.Seconds()), s.At, uint32(s.Keep)
		b.Overdue, b.Failure, b.Percent = r.Overdue(s, now), r.Failure, w.cfg.Backups.Percent(r)
		if next := r.Next(s, now); next.After(now) {
			b.Next = timestamppb.New(next)
		}
	}
}

// backupsToDo returns the items for backups that fail or are overdue.
func backupsToDo(vms []*v1.VM) (items []todo.Item) {
	for _, v := range vms {
		switch b := v.Backups; {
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
