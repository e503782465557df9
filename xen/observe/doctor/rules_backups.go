package doctor

// checkBackups looks at the VMs with mirrored disks, which are the only ones that Holdfast can back up. Its findings are only
// advice, which leaves the exit code alone: another program may make the backups, and one that fails has its own alert.
func checkBackups(s *survey, r *report) string {
	var unscheduled []string
	scheduled, failing := 0, 0
	for _, v := range s.status.Vms {
		switch b := v.Backups; {
		case len(v.Disks) == 0 || v.SharedDisk:
		case b.GetTo() == "":
			unscheduled = append(unscheduled, v.Name)
		case b.Failure != "" || b.Overdue:
			failing++
			r.add(advice, subject{name: v.Name}, "The scheduled backup of %s fails or is overdue.", v.Name).
				remedy("Its status has the details.").command("holdfast status %s", v.Name)
		default:
			scheduled++
		}
	}
	if len(unscheduled) > 0 {
		r.add(advice, about(), "No backups are scheduled for %s. A mirror does not bring back deleted or overwritten data.", some(unscheduled)).
			remedy("Schedule them, unless another program makes them.").command("holdfast set %s backup-to=DESTINATION", unscheduled[0])
		return ""
	}
	if scheduled == 0 || failing > 0 {
		return ""
	}
	return "Every VM with mirrored disks has scheduled backups."
}
