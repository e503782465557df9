package certify

import (
	"holdfast/scenarios"
	"holdfast/xen/testbed/backend"
)

// Daemons returns the backend that needs no lab: real daemons in this process, with guests, disks and network in memory.
func Daemons() scenarios.Backend { return backend.Daemons{} }
