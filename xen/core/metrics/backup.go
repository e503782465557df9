package metrics

import "time"

// Backup counts a backup that has ended. instant is the time that its disks show.
func (m *Set) Backup(vm string, complete bool, instant time.Time) {
	m.set.GetOrCreateCounter(m.Name("holdfast_vm_backups_total", vm, result(complete))).Inc()
	if complete {
		m.set.GetOrCreateGauge(m.Name("holdfast_vm_last_backup_timestamp_seconds", vm), nil).Set(float64(instant.Unix()))
	}
}

// Restore counts a restore that is complete, or whose backup was rejected.
func (m *Set) Restore(vm string, complete bool) {
	m.set.GetOrCreateCounter(m.Name("holdfast_vm_restores_total", vm, result(complete))).Inc()
}

func result(complete bool) string {
	if complete {
		return "done"
	}
	return "failed"
}
