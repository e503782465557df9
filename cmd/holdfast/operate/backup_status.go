package operate

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

// withBackupNote adds the state of a VM's scheduled backups to its note.
func withBackupNote(note string, v *v1.VM, now time.Time) string {
	b := v.Backups
	if b == nil {
		return note
	}
	text := "no backup yet"
	if b.Last != nil {
		text = "last backup " + briefly(max(now.Sub(b.Last.Time.AsTime()), 0).Truncate(time.Minute)) + " ago"
	}
	if b.Last.GetVerified() {
		text += ", verified"
	}
	switch {
	case b.To == "":
		text += ", backup-to is off"
	case b.Percent != nil:
		text += fmt.Sprintf(", next at %d %%", b.GetPercent())
	case b.Failure != "":
		text += ", next FAILING"
	}
	if b.Overdue {
		text += ", OVERDUE"
	}
	return strings.TrimPrefix(note+"; "+text, "; ")
}

// briefly returns a duration without the units at its end that are zero.
func briefly(d time.Duration) string {
	if d == 0 {
		return "0m"
	}
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

// printBackups prints a VM's backup schedule and its last backup in each destination, if it has them.
func (a *asking) printBackups(v *v1.VM) {
	if v.Backups == nil {
		return
	}
	rows := [][]string{{"BACKUP TO", "SCHEDULE", "KEEP", "LAST", "NEXT", "VERIFIED"}}
	for _, b := range api.EachDestination(v.Backups) {
		last, verified := "none", "never"
		if l := b.Last; l != nil {
			last = fmt.Sprintf("%s, %s, in %s on %s", units.Time(l.Time.AsTime()), units.Size(l.Bytes), l.To, l.Host)
		}
		if b.Verified != nil {
			verified = units.Time(b.Verified.AsTime())
		}
		schedule, keep, next := scheduleCells(b)
		rows = append(rows, []string{cmp.Or(b.To, "off"), schedule, keep, last, next, verified})
	}
	a.table(rows)
	for _, b := range api.EachDestination(v.Backups) {
		if b.Failure != "" {
			fmt.Fprintf(a.Out, "\nIts backup cannot be stored in %s.\n", b.Failure)
		}
	}
}

func scheduleCells(b *v1.Backups) (schedule, keep, next string) {
	if b.EverySeconds == 0 {
		return "-", "-", "-"
	}
	schedule = fmt.Sprintf("every %s from %s", briefly(time.Duration(b.EverySeconds)*time.Second), b.At)
	keep = fmt.Sprint(b.Keep)
	for i, count := range []uint32{b.KeepDaily, b.KeepWeekly, b.KeepMonthly} {
		if count > 0 {
			keep += fmt.Sprintf(", %d %s", count, []string{"daily", "weekly", "monthly"}[i])
		}
	}
	if b.Next == nil {
		return schedule, keep, "now"
	}
	return schedule, keep, units.Time(b.Next.AsTime())
}
