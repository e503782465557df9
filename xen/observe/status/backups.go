package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/policyfile"
	"holdfast/xen/pool/settings"
)

// addBackups describes a VM's scheduled backups, if it has at least half a schedule, or has had backups from one.
func (w *view) addBackups(v *v1.VM, c *pool.Config) {
	s, r := w.cfg.Placement.Policies().Schedule(w.node.DefinedName(c.VM)), backup.Read(w.node, c.VM)
	if s.To == "" && r.Last.To == "" && !w.lacksDestination(c.VM, r) {
		return
	}
	now := time.Now().In(settings.Read(w.node).Zone)
	r, _ = r.Following(s, now) // the log does so in a moment
	if len(r.Further) == 0 {
		v.Backups = w.describeStanding(r, s, now)
		return
	}
	var each []*v1.Backups
	for _, single := range s.Each() {
		each = append(each, w.describeStanding(r, single, now))
	}
	v.Backups = sumUp(each)
}

// addDamage adds what the checks of a VM's stored backups have found.
func (w *view) addDamage(v *v1.VM, c *pool.Config) {
	checks, scheduled := backup.ReadChecks(w.node, c.VM), w.cfg.Placement.Policies().Schedule(w.node.DefinedName(c.VM)).Destinations()
	for _, to := range slices.Sorted(maps.Keys(checks.In)) {
		check := checks.In[to]
		if damage := check.Damage(slices.Contains(scheduled, to)); damage != "" {
			v.Backups = cmp.Or(v.Backups, &v1.Backups{})
			v.Backups.Damage = append(v.Backups.Damage, to+": "+damage)
		}
		for _, b := range append(api.EachDestination(v.Backups), v.Backups) {
			if b.GetLast().GetTo() == to && (check.Missing || check.DamagedCount > 0) {
				b.Last.Verified = false
			}
		}
	}
}

// damageToDo returns the items for a VM's backups that cannot be restored, or checked.
func (w *view) damageToDo(v *v1.VM) (items []todo.Item) {
	for _, damage := range v.Backups.GetDamage() {
		to, what, _ := strings.Cut(damage, ": ")
		text := fmt.Sprintf("backups of %s in %s cannot be restored: %s. Check the destination. Its next backup stores again what %s still has.",
			v.Name, to, what, v.Name)
		items = append(items, todo.BackupDamaged.Item(v.Name, "", text))
	}
	checks := backup.ReadChecks(w.node, w.node.FindVM(v.Name)).In
	for _, to := range slices.Sorted(maps.Keys(checks)) {
		if why := checks[to].Neglect(to, time.Now()); why != "" {
			text := fmt.Sprintf("the pieces of the backups of %s are not checked or not deleted in %s.", v.Name, why)
			items = append(items, todo.BackupNotPruned.Item(v.Name, "", text))
		}
	}
	return items
}

// describeStanding is for a schedule with one destination, or none.
func (w *view) describeStanding(r backup.Record, s policyfile.Schedule, now time.Time) *v1.Backups {
	b, at := &v1.Backups{}, r.At(s.To)
	if last := at.Last; last.To != "" {
		b.Last = &v1.Backups_Stored{Time: timestamppb.New(last.Time), Bytes: uint64(last.Bytes), To: last.To, Host: last.Host}
		b.Last.Verified = last.Verified
	}
	if !at.Verified.IsZero() {
		b.Verified = timestamppb.New(at.Verified)
	}
	if s.To == "" {
		return b
	}
	b.To, b.EverySeconds, b.At = s.To, uint32(s.Every.Seconds()), s.At
	b.Keep, b.KeepDaily, b.KeepWeekly, b.KeepMonthly = uint32(s.Keep), uint32(s.Daily), uint32(s.Weekly), uint32(s.Monthly)
	b.Overdue, b.Failure, b.Percent = at.Overdue(s, now), at.Failure, w.cfg.Backups.Percent(r, s.To)
	if next := at.Next(s, now); next.After(now) {
		b.Next = timestamppb.New(next)
	}
	return b
}

// sumUp returns a VM's backups to all of several destinations.
func sumUp(each []*v1.Backups) *v1.Backups {
	isBefore := func(a, b *timestamppb.Timestamp) bool { return a.AsTime().Before(b.AsTime()) } // nil is before all others
	all := proto.CloneOf(each[0])
	for _, b := range each[1:] {
		all.To += "," + b.To
		all.Overdue, all.Failure, all.Percent = all.Overdue || b.Overdue, cmp.Or(all.Failure, b.Failure), cmp.Or(all.Percent, b.Percent)
		if isBefore(all.Last.GetTime(), b.Last.GetTime()) {
			all.Last = b.Last
		}
		if isBefore(all.Verified, b.Verified) {
			all.Verified = b.Verified
		}
		if isBefore(b.Next, all.Next) {
			all.Next = b.Next
		}
	}
	all.Destinations = each
	return all
}

// backupPercents returns the progress of a VM's backups by their destination, if it has several.
func backupPercents(v *v1.VM) map[string]uint32 {
	percents := map[string]uint32{}
	for _, b := range v.Backups.GetDestinations() {
		if b.Percent != nil {
			percents[b.To] = *b.Percent
		}
	}
	return percents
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
		items = append(items, w.damageToDo(v)...)
		b := v.Backups
		if b == nil {
			continue
		}
		c := w.node.Pool().VM(w.node.FindVM(v.Name))
		r := backup.Read(w.node, c.VM)
		set := api.Command("set", v.Name)
		for _, single := range api.EachDestination(b) {
			if why := r.At(single.To).NotPruned; why != "" && b.To != "" {
				text := fmt.Sprintf("old backups of %s are not deleted in %s.", v.Name, why)
				items = append(items, todo.BackupNotPruned.Item(v.Name, "", text))
			}
		}
		switch {
		case w.lacksDestination(c.VM, r):
			text := fmt.Sprintf("the backup of %s has no destination, so none is made. Choose one, or off: %s backup-to=NAME", v.Name, set)
			items = append(items, todo.BackupUnscheduled.Item(v.Name, "", text))
		case b.To != "" && !backup.Possible(w.node, &c):
			text := fmt.Sprintf("the backup of %s is impossible, because the pool mirrors none of its disks. "+
				"Back it up in another way, and run: %s backup-to=off", v.Name, set)
			items = append(items, todo.BackupImpossible.Item(v.Name, "", text))
		default:
			items = append(items, failingBackups(v)...)
		}
	}
	return items
}

// failingBackups returns an item for each destination that gets no backups of a VM.
func failingBackups(v *v1.VM) (items []todo.Item) {
	for _, b := range api.EachDestination(v.Backups) {
		switch {
		case b.Failure != "":
			text := fmt.Sprintf("the backup of %s cannot be stored in %s. It is retried.", v.Name, b.Failure)
			items = append(items, todo.BackupFailing.Item(v.Name, "", text))
		case b.Overdue:
			text := fmt.Sprintf("the backup of %s is overdue. Check the events of %s.", api.BackupSubject(v, b), v.RunsOn)
			items = append(items, todo.BackupOverdue.Item(v.Name, "", text))
		}
	}
	return items
}
