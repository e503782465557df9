package api

import v1 "holdfast/xen/api/holdfast/v1"

// EachDestination returns a VM's backups by their destination. Those of a schedule that is off count as one, and nil as none.
func EachDestination(b *v1.Backups) []*v1.Backups {
	if b == nil || len(b.Destinations) > 0 {
		return b.GetDestinations()
	}
	return []*v1.Backups{b}
}

// BackupSubject returns what follows "the backup of" in a sentence about one of a VM's destinations.
func BackupSubject(v *v1.VM, b *v1.Backups) string {
	if len(v.Backups.GetDestinations()) == 0 {
		return v.Name
	}
	return v.Name + " to " + b.To
}
