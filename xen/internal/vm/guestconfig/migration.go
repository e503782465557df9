package guestconfig

import (
	"fmt"

	"holdfast/engine/model"
)

// MigrationObstacle returns a clause that says why the guest cannot migrate live between two hosts, or "". A live migration copies it
// as level ft does, so the conditions are the same, except that the reference counter may lose its few pauses.
func (s *Spec) MigrationObstacle(from, to Host) string {
	switch conflict := VersionConflict(from, to, s.HVM); {
	case s.checkType() != nil:
		return "it is a PV guest"
	case s.checkDeviceModel() != nil:
		return "its device model runs in a stub domain or is qemu-xen-traditional"
	case s.checkMemory() != nil:
		return "its maxmem exceeds its memory"
	case s.Viridian.Timers:
		return "it has the Viridian group stimer or synic"
	case conflict != "":
		return conflict
	case s.CheckResume(from, to) != nil:
		return fmt.Sprintf("the processors of %s and %s differ", from.Name, to.Name)
	case s.CheckAgain(model.LevelFT) != nil:
		return "its configuration does not meet the conditions of level ft"
	}
	return ""
}
