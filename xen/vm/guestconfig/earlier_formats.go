package guestconfig

import (
	"cmp"
	"fmt"

	"holdfast/engine/model"
)

// CheckAgain is Check for a guest that has the level already. It leaves out what an earlier release has allowed.
func (s *Spec) CheckAgain(level model.Level) error {
	name := s.Definition.Name
	if manager := s.hardware().Manager; manager != "" {
		return fmt.Errorf("%s is managed by %s, which would start and stop it without the pool's knowledge. Holdfast supports only xl VMs: shut it down, remove it from %[2]s, and start it with xl create",
			name, manager)
	}
	if level == model.LevelNone {
		return s.checkRunning()
	}
	if err := cmp.Or(s.checkDevices(), s.checkRunning()); err != nil {
		return err
	}
	if s.Passthrough != "" {
		return fmt.Errorf("%s uses a passthrough device (%s), which no other host can provide. Remove that setting from its configuration and restart it", name, s.Passthrough)
	}
	if level != model.LevelFT {
		return nil
	}
	return cmp.Or(s.checkType(), s.checkDeviceModel(), s.checkMemory())
}

// Tolerates reports whether a VM at level ft may change from these enlightenments to others that CheckViridian refuses. An earlier
// release has allowed what it has, but it must get nothing worse.
func (v Viridian) Tolerates(next Viridian) bool {
	return (v.Instead != "" || next.Instead == "") && (v.Timers || !next.Timers) && (v.NoHPET || !next.NoHPET)
}
