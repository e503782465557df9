package guestconfig

import (
	"errors"

	"holdfast/engine/model"
)

// MigrationObstacle returns a clause that says why the guest cannot migrate live between two hosts, or "". A live migration copies it
// as level ft does, so the conditions are the same, except that Hyper-V's clocks and timers may lose its few pauses.
func (s *Spec) MigrationObstacle(from, to Host) string {
	switch conflict := s.ResumeObstacle(from, to); {
	case s.checkType() != nil:
		return "it is a PV guest"
	case s.checkDeviceModel() != nil:
		return "its device model runs in a stub domain or is qemu-xen-traditional"
	case s.checkMemory() != nil:
		return "its maxmem exceeds its memory"
	case conflict != "":
		return conflict
	case s.CheckAgain(model.LevelFT) != nil:
		return "its configuration does not meet the conditions of level ft"
	}
	return ""
}

// ResumeObstacle returns the cause for which CheckResume fails, as a clause, or "".
func (s *Spec) ResumeObstacle(from, to Host) string {
	if why := VersionConflict(from, to, s.HVM); why != "" {
		return why
	}
	if conflict, found := errors.AsType[*ProcessorConflict](s.CheckProcessors(from, to)); found {
		return conflict.Cause
	}
	return ""
}
