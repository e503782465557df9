package dom0

import (
	"holdfast/xen/dom0/capture"
	"holdfast/xen/hypervisor"
)

// The daemon finds these by type assertion, which would fail silently if a signature changed.
var (
	_ hypervisor.Consoles      = (*Dom0)(nil)
	_ hypervisor.PortKeeper    = (*Dom0)(nil)
	_ hypervisor.CPUMeter      = (*Dom0)(nil)
	_ hypervisor.Lister        = (*Dom0)(nil)
	_ hypervisor.SharedStorage = (*Dom0)(nil)
	_ hypervisor.Watchdog      = (*Dom0)(nil)

	_ hypervisor.Throttler         = (*capture.Guest)(nil)
	_ hypervisor.DirtyMarker       = (*capture.Guest)(nil)
	_ hypervisor.TransparentSource = (*capture.Guest)(nil)
	_ hypervisor.Meter             = (*capture.Guest)(nil)
	_ hypervisor.AttemptCounter    = (*capture.Guest)(nil)
	_ hypervisor.DeviceReuser      = (*capture.Guest)(nil)
	_ hypervisor.SetSource         = (*capture.Guest)(nil)
)
