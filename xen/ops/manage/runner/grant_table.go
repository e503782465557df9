package runner

import (
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// FitGrantTable returns a configuration whose grant table has room for its disks and NICs, if every host can boot that. It is not
// for the loop.
func (m *Core) FitGrantTable(config string) (string, error) {
	spec, invalid := m.cfg.Toolstack.Parse(hypervisor.Definition{Config: config})
	if invalid != nil || spec.NeededGrantFrames == 0 {
		return config, nil // admission refuses an invalid one
	}
	allowed, err := InLoop(m.node, func() bool {
		for id := range m.node.Members().Hosts.All() {
			if !guestconfig.AllowsLargeGrantTables(m.node.Release(id)) {
				return false
			}
		}
		return true
	})
	if err != nil || !allowed {
		return config, err
	}
	return m.cfg.Toolstack.Edit(config, guestconfig.Edit{GrantFrames: spec.NeededGrantFrames})
}
