package manage

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/core/events"
	"holdfast/xen/vm/guestconfig"
)

// admitHardware checks a new or changed guest against its hosts, for what the admission of its level does not cover. before is what the
// guest has now, or nil for a new one. What it has already is not objected to.
func admitHardware(p *plan, before, after *guestconfig.Spec, primary host, others ...host) error {
	if before == nil {
		before = &guestconfig.Spec{}
	}
	// At level none nothing else looks at this, and the guest would be in the wrong network.
	if primary.Unsupported != "" && isInVLAN(after) && !isInVLAN(before) {
		return inadmissible(fmt.Errorf("%s cannot put %s into a VLAN: %s", primary.name, p.vm, primary.Unsupported))
	}
	for _, name := range after.DiskNames() {
		isNew, isParavirtual := !slices.Contains(before.DiskNames(), name), strings.HasPrefix(name, "xvd") && !slices.Contains(after.EmulatedDisks, name)
		if after.HVM && isNew && isParavirtual {
			p.warning += " The guest sees " + name + " only with Xen's PV drivers."
		}
	}
	if after.VCPUs > before.VCPUs {
		p.warning += warnOfVCPUs(p.vm, after.VCPUs, append([]host{primary}, others...))
	}
	return nil
}

func isInVLAN(spec *guestconfig.Spec) bool {
	return slices.ContainsFunc(spec.NICs, func(nic guestconfig.NIC) bool { return nic.VLAN != "" })
}

// warnOfVCPUs returns sentences, after a space, if a guest has more vCPUs than one of its hosts has CPUs. Xen allows that.
func warnOfVCPUs(vm string, vcpus uint64, hosts []host) string {
	var smaller []string
	for _, h := range hosts {
		if h.CPUs != 0 && uint64(h.CPUs) < vcpus {
			smaller = append(smaller, fmt.Sprintf("%s has %d", h.name, h.CPUs))
		}
	}
	if len(smaller) == 0 {
		return ""
	}
	return fmt.Sprintf(" %s gets %d vCPUs, which is more than its hosts have CPUs: %s. They wait for each other there, which makes it slower.",
		vm, vcpus, events.List(smaller))
}
