package redundancy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
)

// summary says whether any one host may fail now. It names only the most serious problem.
func (j *judge) summary() (text string, redundant bool) {
	if !j.Quorum {
		return j.noQuorum(), false
	}
	if problem := cmp.Or(j.outage(), j.dropped(), j.oneCopy(), j.quorumRisk(), j.failoverRisk()); problem != "" {
		return problem, false
	}
	if j.Behind {
		return j.Names[j.Self] + " is still catching up with the pool's log. Other members have newer information.", false
	}
	if unprotected := j.inState(v1.VM_UNPROTECTED); len(unprotected) > 0 {
		return "Any one host may fail, but " + subject(unprotected, "has level none and stops with its host.", "have level none and stop with their hosts."), true
	}
	if len(j.inState(v1.VM_REDUNDANT)) > 0 {
		return "Any one host may fail.", true
	}
	if slices.ContainsFunc(j.VMs, func(v VM) bool { return v.Level != model.LevelNone }) { // no other state is left for them
		return "Any one host may fail: all protected VMs are switched off.", true
	}
	return "Any one host may fail, but no VM is protected yet.", true
}

// noQuorum says what it means that this member has no quorum, and what would restore it.
func (j *judge) noQuorum() string {
	self := j.Names[j.Self]
	switch {
	case j.Exclusion != "":
		return j.Exclusion
	case !j.Members.All().Has(j.Self):
		return self + " has not joined the pool yet, or has left it."
	case j.CatchingUp.Has(j.Self) && j.Voters&^j.Heard == 0:
		return self + " has no quorum until it has caught up with the pool's log. Other members have newer information."
	}
	if blocked := j.inState(v1.VM_STANDS_STILL); len(blocked) > 0 {
		return fmt.Sprintf("%s has no quorum. %s blocked until %s, unless the other members carry out a failover.",
			self, subject(blocked, "is", "are"), j.untilQuorum())
	}
	if hosts, lost := j.withHosts(j.isUnreachable); len(lost) > 0 {
		return fmt.Sprintf("%s has no quorum. If %s off, %s down, and cannot fail over until %s. If only %[1]s is cut off, other members know more.",
			self, agree(events.List(hosts), len(hosts), "is", "are"), subject(lost, "is", "are"), j.untilQuorum())
	}
	return fmt.Sprintf("%s has no quorum: running VMs continue, but none can fail over or start until %s. Other members may have newer information.",
		self, j.untilQuorum())
}

// outage names VMs that should serve their clients and do not, or may not.
func (j *judge) outage() string {
	if hosts, down := j.withHosts(func(v *VM, verdict VMVerdict) bool { return isDown(v, verdict) && !v.Retired }); len(down) > 0 {
		return fmt.Sprintf("%s down: no member can reach %s, and no other host has a usable copy.", subject(down, "is", "are"), events.List(hosts))
	}
	if blocked := j.inState(v1.VM_STANDS_STILL); len(blocked) > 0 {
		return subject(blocked, "continues", "continue") + " in a moment: the other host is unreachable."
	}
	if down := j.inState(v1.VM_OUT_OF_SERVICE, v1.VM_STARTING); len(down) > 0 {
		return subject(down, "is", "are") + " not running."
	}
	if unknown := j.where(j.isUnreachable); len(unknown) > 0 {
		return fmt.Sprintf("%s cannot tell whether %s running: it cannot reach the host.", j.Names[j.Self], subject(unknown, "is", "are"))
	}
	if unknown := j.inState(v1.VM_NOT_KNOWN); len(unknown) > 0 {
		return fmt.Sprintf("%s cannot tell whether %s running: the host has not confirmed it.", j.Names[j.Self], subject(unknown, "is", "are"))
	}
	return ""
}

// dropped names VMs that are down because the pool no longer has them.
func (j *judge) dropped() string {
	if len(j.Dropped) == 0 {
		return ""
	}
	cause := strings.Join(j.DroppedBy, " or ")
	return subject(j.Dropped, "was dropped by "+cause+", and is", "were dropped by "+cause+", and are") + " not running."
}

// oneCopy names VMs that depend on one host.
func (j *judge) oneCopy() string {
	if host, exposed := j.onlyOn(v1.VM_ONE_COPY); len(exposed) > 0 {
		return fmt.Sprintf("If %s fails now, %s until %[1]s is back.", host, subject(exposed, "stops", "stop"))
	}
	if host, off := j.onlyOn(v1.VM_OFF); len(off) > 0 {
		return fmt.Sprintf("%s only one usable copy, on %s.", subject(off, "is off and has", "are off and have"), host)
	}
	if off := j.where(func(_ *VM, verdict VMVerdict) bool { return verdict.OffWithOneCopy }); len(off) > 0 {
		return subject(off, "is off and has", "are off and have") + " no usable copy now."
	}
	return ""
}

// quorumRisk names members after whose loss no failover could be decided.
func (j *judge) quorumRisk() string {
	if needed := j.neededForQuorum(); !needed.Empty() {
		// An operator plans with hosts, so the witness is named only if it alone is needed.
		text := fmt.Sprintf("If %s fails now, the pool loses quorum, and no VM can fail over.", either(j.names(cmp.Or(needed&j.Members.Hosts, needed))))
		if leaving := j.expiringVotes(); !leaving.Empty() {
			text += " " + agree(events.List(j.names(leaving)), leaving.Len(), "is", "are") + " leaving, and too few members remain to vote."
		} else if behind := j.Voters & j.Heard & j.CatchingUp; !behind.Empty() {
			text += " " + agree(events.List(j.names(behind)), behind.Len(), "is", "are") + " still catching up with the pool's log, and cannot vote yet."
		} else if mute := j.Voters & j.Heard &^ j.Answered; !mute.Empty() {
			text += " " + agree(events.List(j.names(mute)), mute.Len(), "does", "do") + " not answer."
		}
		return text
	}
	if cutOff := j.where(func(_ *VM, verdict VMVerdict) bool { return verdict.NeedsQuorum }); len(cutOff) > 0 {
		return "If a host fails now, " + subject(cutOff, "is", "are") + " blocked: the remaining host cannot reach enough voters."
	}
	return ""
}

// failoverRisk names a VM that has both copies, and would still lose more in a failover than its level allows.
func (j *judge) failoverRisk() string {
	for _, verdict := range j.verdicts {
		if verdict.Risk != "" {
			return verdict.Risk
		}
	}
	if upgrading := j.inState(v1.VM_UPGRADING); len(upgrading) > 0 {
		return "Any one host may fail, but " + subject(upgrading, "would", "would") + " be booted on the other host, as at level ha: the memory is still being copied."
	}
	return ""
}

// onlyOn returns the first host that has the only copy of VMs in a state, and those VMs.
func (j *judge) onlyOn(state v1.VM_State) (host string, vms []string) {
	for id := range j.Members.Hosts.All() {
		if vms = j.where(func(_ *VM, verdict VMVerdict) bool { return verdict.State == state && verdict.OnlyCopy == id }); len(vms) > 0 {
			return j.Names[id], vms
		}
	}
	return "", nil
}

func (j *judge) inState(states ...v1.VM_State) []string {
	return j.where(func(_ *VM, verdict VMVerdict) bool { return slices.Contains(states, verdict.State) })
}

// where returns the sorted names of some VMs.
func (j *judge) where(matches func(*VM, VMVerdict) bool) (vms []string) {
	for i := range j.VMs {
		if matches(&j.VMs[i], j.verdicts[i]) {
			vms = append(vms, j.VMs[i].Name)
		}
	}
	slices.Sort(vms)
	return vms
}

// withHosts is like where, and also names the hosts of those VMs.
func (j *judge) withHosts(matches func(*VM, VMVerdict) bool) (hosts, vms []string) {
	var primaries model.NodeSet
	for i := range j.VMs {
		if matches(&j.VMs[i], j.verdicts[i]) {
			primaries = primaries.With(j.VMs[i].Primary)
		}
	}
	return j.names(primaries), j.where(matches)
}

func (j *judge) isUnreachable(v *VM, verdict VMVerdict) bool {
	return verdict.State == v1.VM_NOT_KNOWN && !j.Heard.Has(v.Primary)
}

func (e *Evidence) names(members model.NodeSet) (names []string) {
	for id := range members.All() {
		names = append(names, e.Names[id])
	}
	return names
}

// maxNames is how many VMs a summary names. It counts more than that, because it is the headline of every page and message.
const maxNames = 5

// subject names or counts VMs, followed by the form of a verb that agrees with them.
func subject(vms []string, singular, plural string) string {
	if len(vms) > maxNames {
		return fmt.Sprintf("%d VMs %s", len(vms), plural)
	}
	return agree(events.List(vms), len(vms), singular, plural)
}

func agree(subject string, count int, singular, plural string) string {
	if count == 1 {
		return subject + " " + singular
	}
	return subject + " " + plural
}

// either lists one or more alternatives.
func either(names []string) string {
	switch len(names) {
	case 1:
		return names[0]
	case 2:
		return names[0] + " or " + names[1]
	}
	return "one of " + events.List(names)
}
