package doctor

import (
	"fmt"
	"strings"

	"holdfast/engine/pool"
	"holdfast/xen/base/units"
	"holdfast/xen/core/node"
)

func checkDom0Memory(s *survey, r *report) (passed string) {
	for _, m := range r.machines(s.hosts()) {
		passed = "dom0's memory is not ballooned, and has room for the checkpoint budget."
		switch {
		case m.machine == nil:
			r.add(notChecked, about(m), "The toolstack on %s did not say whether it balloons dom0.", m.Name).
				remedy("See on %s whether it works.", m.Name).command("xl info")
		case m.machine.Balloons:
			r.add(warning, about(m), "xl on %s takes memory from dom0 for VMs. Its commands then block each other, which delays failovers.", m.Name).
				remedy("Give Xen an option such as dom0_mem=4096M,max:4096M and reboot. Also turn autoballoon off on %s.", m.Name).
				command(`echo 'autoballoon="off"' >> /etc/xen/xl.conf`)
		}
		switch memory := m.facts.Memory; {
		case memory.Error != "":
			r.add(notChecked, about(m), "The memory of dom0 on %s is not known: %s.", m.Name, memory.Error)
		case memory.Budget-memory.BudgetUsed > memory.Available:
			severity := advice
			if s.hasFT(m) {
				severity = warning
			}
			r.add(severity, about(m), "Checkpoints on %s may take another %s, but dom0 has only %s of %s available, so a busy VM at level ft could exhaust it.",
				m.Name, units.Size(memory.Budget-memory.BudgetUsed), units.Size(memory.Available), units.Size(memory.Total)).
				remedy("Raise dom0_mem on Xen's command line, or lower checkpoints.memory-mib in %s.", node.ConfigFile)
		}
	}
	return passed
}

// checkCapacity lets each host fail in turn. A VM can only go to the host with its second copy.
func checkCapacity(s *survey, r *report) string {
	hosts := s.hosts()
	if len(hosts) < pool.MinHosts {
		r.add(critical, about(), "The pool has only one host, so it cannot protect any VM.").remedy("Add a second host.").command("holdfast invite host")
		return ""
	}
	spareMiB, known := uint64(0), false
	for _, lost := range hosts {
		for _, heir := range hosts {
			vms, neededMiB := s.failover(lost, heir)
			switch {
			case len(vms) == 0:
			case heir.simulated() && heir.capacityMiB == 0:
				r.simulated = true
			case heir.silence != "":
				r.skip(heir)
			case heir.capacityMiB == 0:
				r.add(notChecked, about(heir), "%s has not reported how much memory it has for VMs.", heir.Name)
			case neededMiB > heir.capacityMiB:
				r.add(critical, about(heir), "If %s fails, %s has to take over %s. It would then need %s for VMs, and has %s.",
					lost.Name, heir.Name, some(vms), units.Size(int64(neededMiB<<20)), units.Size(int64(heir.capacityMiB<<20))).
					remedy("Add memory to %s, stop VMs there that the pool does not manage, or move copies to another host.", heir.Name).command("xl list")
			case !known || heir.capacityMiB-neededMiB < spareMiB:
				spareMiB, known = heir.capacityMiB-neededMiB, true
			}
		}
	}
	checkRestarts(s, r)
	if !known {
		return ""
	}
	return fmt.Sprintf("Any one host can fail, with at least %s of memory to spare.", units.Size(int64(spareMiB<<20)))
}

// failover returns the VMs that one host takes over from another, and the memory that all its VMs need then.
func (s *survey) failover(lost, heir *member) (vms []string, neededMiB uint64) {
	for _, v := range s.vms {
		if v.primary == lost.Name && v.second == heir.Name && v.level != "none" {
			vms, neededMiB = append(vms, v.name), neededMiB+v.memoryMiB
		} else if v.primary == heir.Name {
			neededMiB += v.memoryMiB
		}
	}
	return vms, neededMiB
}

// checkRestarts finds the VMs that could not fail over for another reason than their hosts' capacity.
func checkRestarts(s *survey, r *report) {
	for _, v := range s.vms {
		switch {
		case v.level == "none":
		case v.second == "":
			r.add(critical, subject{v.name, []string{v.primary}}, "%s has no second host, so it stops if %s fails.", v.name, v.primary).
				command("holdfast status %s", v.name)
		case v.unbootable != "":
			r.add(critical, subject{v.name, []string{v.second}}, "If %s fails, %s could not boot %s: %s.", v.primary, v.second, v.name, strings.TrimSuffix(v.unbootable, ".")).
				remedy("Fix that on %s.", v.second)
		}
	}
}
