package guestconfig

import "holdfast/xen/hypervisor"

func (xl) Isolate(d hypervisor.Definition) hypervisor.Definition {
	d.Config += "\n" + xlList("vif", nil) // the last setting of a name counts
	return d
}
