package manage

import (
	"slices"

	"holdfast/engine/model"
)

// EndsWithHost is guest.Config.EndsWithHost. It is for the loop.
func (m *Manager) EndsWithHost(vm model.VMID) bool {
	u := m.runner.Reverter().UntilBoot()
	return u.Boot == m.cfg.Boot && (u.Resume || slices.Contains(u.Start, vm))
}
