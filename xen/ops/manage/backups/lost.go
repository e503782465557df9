package backups

import (
	"fmt"

	"holdfast/xen/core/events"
	"holdfast/xen/disk/archive"
	"holdfast/xen/ops/manage/runner"
)

// Sectors that no copy had intact are saved as zeros. Whatever makes or uses such data says so, in its answer and in an event.

// What may have such zeros, besides a snapshot.
const (
	theBackup    = "The backup"
	restoredData = "The restored data"
	clonedData   = "The cloned data"
)

// lostWarning returns the warning about something of a VM, such as theBackup, or "". sectors is from archive.DescribeLost.
func lostWarning(what, vm, sectors string) string {
	if sectors == "" {
		return ""
	}
	return fmt.Sprintf(" %s of %s has zeros in %s, whose data is LOST.", what, vm, sectors)
}

// announceLost is lostWarning, and also reports the event. It must not be called in the loop.
func (m *Commands) announceLost(what, vm, sectors string) (warning string) {
	if sectors != "" {
		m.cfg.Events.Say(events.SectorsLost, vm, "", what, sectors)
	}
	return lostWarning(what, vm, sectors)
}

// warn adds a warning to a plan that is running. It must not be called in the loop.
func (m *Commands) warn(p *runner.Plan, warning string) {
	if warning != "" {
		_ = m.node.Do(func() { p.Warning += warning }) // or the daemon ends
	}
}

// announceRestoredLost is announceLost for the source of a restore or a revert.
func (m *Commands) announceRestoredLost(vm string, source *archive.Manifest) (warning string) {
	return m.announceLost(restoredData, vm, archive.DescribeLost(source.Lost))
}
