package manage

import (
	"fmt"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/vm/guest"
)

const noImpact = "VMs and their clients notice nothing."

// settingsImpact returns a sentence, after a space, for each setting of a VM that a request changes.
func settingsImpact(set *v1.Set) (text string) {
	switch {
	case !hasVMSetting(set):
		return ""
	case set.GetLatencyTargetMs() != 0:
		text = fmt.Sprintf(" At level ft, its replies may wait up to %d ms.", set.GetLatencyTargetMs())
	case set.LatencyTargetMs != nil:
		text = " At level ft, its replies wait as briefly as its checkpoints allow."
	}
	switch choice := (guest.CheckpointMethod{Method: hypervisor.Method(set.GetCheckpointMethod())}); {
	case set.CheckpointMethod == nil:
		return text
	case choice.OrDefault() == hypervisor.Transparent:
		return text + " At level ft, its guest is stopped from outside for each checkpoint, where that is possible."
	}
	return text + " At level ft, its guest suspends itself for each checkpoint."
}

func policyImpact(r request, p *plan) string {
	if p.policies == nil {
		return p.vm + " keeps running." + settingsImpact(r.GetSet())
	}
	text := "No VM reboots. To follow a policy, the pool may pause a VM at level ft briefly to move it, or move a second copy, " +
		"which leaves one copy for a while."
	if changed := p.policies.LevelChanges; len(changed) > 0 {
		text += " Get another level, and may have one copy meanwhile: " + events.List(changed) + "."
	}
	return text
}
