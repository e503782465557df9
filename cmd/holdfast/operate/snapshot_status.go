package operate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

func snapshotListCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	cmd := &cobra.Command{
		Use: "list [VM]", Short: "List snapshots, and the hosts that have them", Args: namesBetween(0, 1, "at most one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.status(cmd.Context())
			if err != nil {
				return err
			}
			if len(args) > 0 {
				if _, err := only(s, args[0], 0); err != nil {
					return err
				}
			}
			if a.json {
				err = a.printJSON(s)
			} else if a.printSnapshots(s.Vms) == 0 {
				fmt.Fprintln(a.Out, "There are no snapshots.")
			}
			if !s.Majority {
				return &Exit{exitNoAnswer, s.By + " has no quorum, so this list may be out of date"}
			}
			return err
		},
	}
	a.flags(cmd)
	return cmd
}

// printSnapshots prints the snapshots of some VMs, and why a host lacks one. It returns their number.
func (a *asking) printSnapshots(vms []*v1.VM) int {
	rows := [][]string{{"VM", "SNAPSHOT", "TAKEN", "BY", "EXPIRES", "ON", "NOTE"}}
	missing := [][]string{{"VM", "SNAPSHOT", "NOT ON", "REASON"}}
	for _, v := range vms {
		for _, s := range v.Snapshots {
			expires, hosts := "never", cmp.Or(strings.Join(s.Hosts, ", "), "NO HOST")
			if s.Expires != nil {
				expires = units.Time(s.Expires.AsTime())
			} else if s.Scheduled {
				expires = "by snapshot-keep"
			}
			note := s.Note
			if s.Frozen {
				note = strings.TrimSpace("(frozen) " + note)
			}
			if s.Lost != "" {
				note = strings.TrimSpace("(LOST: " + s.Lost + ") " + note)
			}
			rows = append(rows, []string{v.Name, s.Name, units.Time(s.Time.AsTime()), cmp.Or(s.Author, "-"), expires, hosts, note})
			for _, host := range slices.Sorted(maps.Keys(s.Missing)) {
				missing = append(missing, []string{v.Name, s.Name, host, s.Missing[host]})
			}
		}
	}
	a.table(rows)
	a.table(missing)
	return len(rows) - 1
}

// printSnapshotSchedule prints that of a VM, if it has one.
func (a *asking) printSnapshotSchedule(v *v1.VM) {
	b := v.SnapshotSchedule
	if b == nil {
		return
	}
	schedule, keep, next := scheduleCells(b)
	a.table([][]string{{"SNAPSHOT SCHEDULE", "KEEP", "NEXT"}, {schedule, keep, next}})
	if b.Failure != "" {
		fmt.Fprintf(a.Out, "\nIts snapshot cannot be taken on %s.\n", b.Failure)
	}
}

// printSnapshotSpace prints the space of the hosts on which snapshots or clones take or reserve some.
func (a *asking) printSnapshotSpace(members []*v1.Member) {
	rows := [][]string{{"HOST", "SNAPSHOTS USE", "DISK FREE", "RESERVED"}}
	for _, m := range members {
		if m.SnapshotBytes > 0 || m.SnapshotReservedBytes > 0 {
			rows = append(rows, []string{m.Name, units.Size(m.SnapshotBytes), units.Size(m.GetDiskFreeBytes()), units.Size(m.SnapshotReservedBytes)})
		}
	}
	a.table(rows)
}

// withSnapshotNote adds the number of a VM's snapshots to its note.
func withSnapshotNote(note string, v *v1.VM) string {
	if n := len(v.Snapshots); n == 1 {
		note += "; 1 snapshot"
	} else if n > 1 {
		note += fmt.Sprintf("; %d snapshots", n)
	}
	return strings.TrimPrefix(note, "; ")
}
