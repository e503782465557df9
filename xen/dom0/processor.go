package dom0

import (
	"strconv"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/featureset"
)

// describeProcessor adds what guests see of the host's processor. mhz is cpu_mhz of "xl info".
func (h *Dom0) describeProcessor(r *hypervisor.Release, mhz string) error {
	features, err := h.xen.GuestFeatures()
	if err != nil {
		return err
	}
	r.Features = featureset.Set(features).String()
	if features, err = h.xen.MaxGuestFeatures(); err == nil { // early releases of Xen 4.17 do not tell
		r.MaxFeatures = featureset.Set(features).String()
	}
	if rate, err := strconv.ParseFloat(mhz, 64); err == nil {
		r.MHz = int(rate)
	}
	return nil
}

// CPUFeatures reads the domain's CPU policy. Xen keeps that, and a twin takes it over, so it does not matter who has booted the guest.
func (d *domain) CPUFeatures() (string, error) {
	policy, err := d.host.xen.Policy(d.number)
	if err != nil {
		return "", err
	}
	return featureset.Set(policy.Features()).String(), nil
}
