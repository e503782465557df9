package operate

import (
	"fmt"
	"strings"
	"time"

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

// printBackups prints a VM's backup schedule and its last backup, if it has them.
func (a *asking) printBackups(v *v1.VM) {
	b := v.Backups
	if b == nil {
		return
	}
	to, schedule, keep, last, next := "off", "-", "-", "none", "-"
	if b.To != "" {
		to, keep, next = b.To, fmt.Sprint(b.Keep), "now"
		schedule = fmt.Sprintf("every %s from %s", briefly(time.Duration(b.EverySeconds)*time.Second), b.At)
	}
	if b.Next != nil {
		next = units.Time(b.Next.AsTime())
	}
	if l := b.Last; l != nil {
		last = fmt.Sprintf("%s, %s, in %s on %s", units.Time(l.Time.AsTime()), units.Size(l.Bytes), l.To, l.Host)
	}
	verified := "never"
	if b.Verified != nil {
		verified = units.Time(b.Verified.AsTime())
	}
	a.table([][]string{{"BACKUP TO", "SCHEDULE", "KEEP", "LAST", "NEXT", "VERIFIED"}, {to, schedule, keep, last, next, verified}})
	if b.Failure != "" {
		fmt.Fprintf(a.Out, "\nIts backup cannot be stored in %s.\n", b.Failure)
	}
}
