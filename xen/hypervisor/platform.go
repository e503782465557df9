package hypervisor

import "holdfast/xen/state"

// Configurable is a Twin that takes a guest's platform ahead of a failover, so that a host that cannot offer it is found out in time.
type Configurable interface {
	// Configure is called after the pages of each checkpoint are written. After an error the twin is void.
	Configure(machine *state.Machine) error
}
