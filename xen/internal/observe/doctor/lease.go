package doctor

import (
	"slices"
	"strings"

	"holdfast/xen/internal/pool/settings"
)

// stationaryChassis are the SMBIOS chassis types (DSP0134, 7.4.1) of servers, desktops and industrial PCs. Most hypervisors report
// "other" or "unknown", and portable machines are left out because they suspend.
var stationaryChassis = []string{"3", "4", "6", "7", "17", "23", "25", "28", "29", "33", "34", "35"}

// virtualProducts occur in the vendor or product of virtual machines.
var virtualProducts = []string{"virtual", "vmware", "qemu", "kvm", "xen", "bhyve", "parallels", "openstack", "amazon", "google", "nutanix"}

// IsPhysical reports whether the firmware describes a physical machine. The processor cannot tell, because dom0 always runs on Xen.
func IsPhysical(system System) bool {
	const dmi = "sys/class/dmi/id/"
	product := strings.ToLower(attribute(system, dmi+"sys_vendor") + " " + attribute(system, dmi+"product_name"))
	virtual := slices.ContainsFunc(virtualProducts, func(word string) bool { return strings.Contains(product, word) })
	return !virtual && slices.Contains(stationaryChassis, attribute(system, dmi+"chassis_type"))
}

func checkOutputLease(s *survey, r *report) string {
	var physical, doubtful []*member
	for _, m := range s.hosts() {
		switch {
		case m.simulated():
			r.simulated = true
		case m.facts == nil || m.facts.Physical == nil: // the checks of members and versions name it
		case *m.facts.Physical:
			physical = append(physical, m)
		default:
			doubtful = append(doubtful, m)
		}
	}
	names := some(about(doubtful...).members)
	switch {
	case len(physical)+len(doubtful) == 0:
	case s.outputLease == settings.LeaseOn && len(doubtful) > 0:
		r.add(advice, about(doubtful...), "Leases are on, but %s may be virtual. After a pause of such a host, a VM that has failed over can "+
			"still send from it for up to a second.", names).
			remedy("Unless you know that all hosts are physical, use leases only where that is certain.").command("holdfast settings output-lease=auto")
	case s.outputLease == settings.LeaseOff && len(physical) > 1:
		r.add(advice, subject{}, "At levels ha and restart, every reply waits for the other host, because output-lease is off.").
			remedy("A lease removes that cost, but relies on the hosts' clocks.").command("holdfast settings output-lease=auto")
	case s.outputLease == settings.LeaseOff:
		return "Replies wait for the other host, because output-lease is off."
	case len(doubtful) > 0:
		return "Replies of VMs with a copy on " + names + " wait for the other host, because the clock of a machine that may be virtual can stop."
	default:
		return "Leases are allowed between " + some(about(physical...).members) + ". The event lease-unavailable names a VM that cannot have one."
	}
	return ""
}
