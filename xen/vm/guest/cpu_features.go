package guest

import (
	"holdfast/xen/hypervisor"
)

// CPUFeatures returns those that the guest on this host was given, or "" if none runs or they are not known.
func (v *VM) CPUFeatures() string {
	if i := v.running(); i != nil {
		return i.features
	}
	return ""
}

// featuresOf reads those of a domain. It is not for the loop.
func (v *VM) featuresOf(d hypervisor.Domain) string {
	if d == nil {
		return ""
	}
	features, err := d.CPUFeatures()
	v.env.Failed("read the guest's CPU features", err)
	return features
}
