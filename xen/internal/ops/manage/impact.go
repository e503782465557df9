package manage

import (
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/vm/guest"
)

const noImpact = "Guests and their clients notice nothing."

// impact says what guests and their clients would notice of a plan. It returns "" for the commands of last resort, whose
// answer to a dry run is already about that.
func (m *Manager) impact(r request, p *plan) string {
	c := m.node.Pool().VM(p.order.VM)
	switch r.Order.(type) {
	case *v1.DoRequest_Protect, *v1.DoRequest_ProtectGuest, *v1.DoRequest_ProtectShared:
		if p.order.Kind == model.OrderLevel {
			return levelImpact(p.vm, &c, p.order.Level)
		}
		return m.newVMImpact(p, r.GetProtectShared() != nil)
	case *v1.DoRequest_Start:
		return startImpact(p.vm, &c)
	case *v1.DoRequest_Stop:
		return stopImpact(p.vm, r.ShutdownSeconds)
	case *v1.DoRequest_Migrate:
		return m.migrateImpact(p.vm, &c, p.order.Node)
	case *v1.DoRequest_MoveCopy:
		return p.vm + " keeps running, and has one copy until the new one is complete."
	case *v1.DoRequest_Maintain:
		return m.evacuationImpact(p.order.Node)
	case *v1.DoRequest_Leave:
		return m.leaveImpact(p.order.Node)
	case *v1.DoRequest_Resume:
		return noImpact + " VMs stay where they are, unless a policy moves one at level ft, which pauses it briefly."
	case *v1.DoRequest_Clear:
		return "Running guests notice nothing but a resync of disks that were out of service. VMs that were out of service boot."
	case *v1.DoRequest_Set, *v1.DoRequest_Apart, *v1.DoRequest_Apply:
		return policyImpact(r, p)
	case *v1.DoRequest_Grow:
		return p.vm + " keeps running, and sees the larger disk. Its partitions and file systems are not enlarged."
	case *v1.DoRequest_Configure:
		return noImpact + " The changes take effect when " + p.vm + " is next stopped and started."
	case *v1.DoRequest_AddRecovery:
		return "The clients of " + p.vm + " notice nothing: it never waits for its recovery copy. A first copy reads all of its disks."
	case *v1.DoRequest_FailBack:
		return fmt.Sprintf("%s is stopped without a shutdown, and boots on %s with all that it has written to its disks. Its clients lose "+
			"their connections.", p.vm, m.node.MemberName(c.Recovery))
	case *v1.DoRequest_RemoveRecovery, *v1.DoRequest_TestRecovery, *v1.DoRequest_Forget, *v1.DoRequest_Settings, *v1.DoRequest_Mute:
		return noImpact
	}
	return ""
}

func (m *Manager) newVMImpact(p *plan, shared bool) string {
	text := fmt.Sprintf("%s boots on %s.", p.vm, m.node.SelfName())
	if p.begin != nil { // it is taken in
		text = p.vm + " keeps running, and its clients keep their connections."
	}
	switch {
	case shared:
	case p.order.Level == model.LevelFT:
		text += " It has one copy until it has been copied to its other host; from then on, " + checkpointImpact
	case p.order.Level != model.LevelNone:
		text += " It has one copy until its disks have been copied to its other host."
	}
	return text
}

const checkpointImpact = "checkpoints pause it briefly and delay its replies."

func levelImpact(vm string, c *pool.Config, to model.Level) string {
	running := vm + " keeps running"
	switch {
	case c.Level == to || c.Off:
		return noImpact
	case to == model.LevelNone:
		return running + ", but from now on it stops if its host fails."
	case to == model.LevelFT && c.Level == model.LevelNone:
		return running + ". It has one copy until it has been copied to its other host; from then on, " + checkpointImpact
	case to == model.LevelFT:
		return running + ". Once its memory has been copied, " + checkpointImpact
	case c.Level == model.LevelFT:
		return running + ", and has one copy during a short resync. From now on it reboots if its host fails."
	case c.Level == model.LevelNone:
		return running + ". It has one copy until its disks have been copied to its other host."
	}
	return running + ", and its clients notice nothing."
}

func startImpact(vm string, c *pool.Config) string {
	if c.Level == model.LevelNone || c.Shared {
		return vm + " boots."
	}
	return vm + " boots, and has one copy until its other host is in sync."
}

func stopImpact(vm string, seconds *uint32) string {
	limit := "a minute"
	switch {
	case seconds == nil:
	case *seconds == 0:
		return vm + " is destroyed without a shutdown. Its clients lose it until it is started again."
	default:
		limit = (time.Duration(*seconds) * time.Second).String()
	}
	return fmt.Sprintf("%s shuts down, and is destroyed if that takes more than %s. Its clients lose it until it is started again.", vm, limit)
}

func (m *Manager) migrateImpact(vm string, c *pool.Config, to model.NodeID) string {
	host := m.node.MemberName(to)
	switch {
	case c.Level == model.LevelFT:
		return fmt.Sprintf("%s pauses briefly and continues on %s, and its clients keep their connections. It then has one copy for a while.", vm, host)
	case c.Shared:
		return fmt.Sprintf("%s is stopped without a shutdown and booted on %s. Its clients lose their connections.", vm, host)
	}
	return fmt.Sprintf("%s is stopped without a shutdown and booted on %s, as after a power cut. Its clients lose their connections. "+
		"At level ft it would only pause.", vm, host)
}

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
	text := "No guest reboots. To follow a policy, the pool may pause a VM at level ft briefly to move it, or move a second copy, " +
		"which leaves one copy for a while."
	if changed := p.policies.LevelChanges; len(changed) > 0 {
		text += " Get another level, and may have one copy meanwhile: " + events.List(changed) + "."
	}
	return text
}
