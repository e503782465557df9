package dom0

import (
	"holdfast/xen/dom0/capture"
	"holdfast/xen/dom0/twin"
	"holdfast/xen/hypervisor/capability"
)

// Xen has every optional capability.
var (
	_ capability.FullHost   = (*Dom0)(nil)
	_ capability.FullDomain = (*domain)(nil)
	_ capability.FullSource = (*capture.Guest)(nil)
	_ capability.SetSource  = (*capture.Guest)(nil)
	_ capability.FullTwin   = (*twin.Twin)(nil)
	_ capability.FullNIC    = (*nicHandle)(nil)
)
