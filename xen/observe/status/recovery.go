package status

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/cluster"
)

// addRecoveryCopies adds the state of each recovery copy, and what a person has to do about it.
func (w *view) addRecoveryCopies(s *v1.StatusResponse) {
	var urgent []todo.Item
	for i, c := range w.pool.VMs() {
		if c.Recovery == model.NoNode {
			continue
		}
		v := s.Vms[i]
		v.Recovery = w.Recovery(&c)
		if w.siteLost(&c, v.Recovery) {
			urgent = append(urgent, todo.SiteLost.Item(v.Name, v.RecoveryCopy, w.failOverAdvice(&c, v.Recovery)))
		} else if item, found := w.recoveryToDo(&c, v); found {
			w.toDo = append(w.toDo, item)
		}
	}
	w.toDo = append(urgent, w.toDo...)
}

// RefreshRecovery asks other hosts for what Recovery needs. It must not be called in the loop.
func (r *Reporter) RefreshRecovery(ctx context.Context) { r.cfg.RPO.Refresh(ctx) }

// Recovery returns the state of a VM's recovery copy, as far as this member knows it without asking.
func (r *Reporter) Recovery(c *pool.Config) *v1.Recovery {
	report, known := r.cfg.RPO.Report(c)
	settings := r.node.RecoverySettings(c.VM)
	state := &v1.Recovery{
		State: v1.Recovery_NOT_KNOWN, TargetMs: c.TargetMS, BandwidthBitsPerSecond: settings.BitsPerSecond,
		Bridges: settings.Bridges[c.Recovery], FailedOver: !c.Former.Empty(), CopiedPercent: report.CopiedPercent,
	}
	if state.FailedOver {
		state.Bridges, state.FormerHosts = settings.Bridges[c.Primary], r.node.MemberNames(c.Former)
	}
	if report.Age != nil && !report.Empty {
		state.AgeMs, state.CompleteUntil = new(uint64(report.Age.Milliseconds())), timestamppb.New(r.cfg.RPO.CompleteUntil(c, report))
	}
	if known {
		state.State = r.recoveryState(c, report)
	}
	return state
}

func (r *Reporter) recoveryState(c *pool.Config, report cluster.RecoveryReport) v1.Recovery_State {
	heard, _ := r.node.Reach()
	within := report.Age != nil && *report.Age <= time.Duration(c.TargetMS)*time.Millisecond
	switch {
	case report.Empty:
		return v1.Recovery_FIRST_COPY
	case c.Off:
		return v1.Recovery_PAUSED
	case !heard.Has(c.Primary) || !report.Sending && !heard.Has(c.Recovery):
		return v1.Recovery_CUT_OFF
	case within:
		return v1.Recovery_ON_TARGET
	case report.Age == nil && report.CopiedPercent == nil:
		return v1.Recovery_NOT_KNOWN
	}
	return v1.Recovery_LATE
}

// siteLost reports whether only its recovery copy could bring a VM back, as far as this member can tell.
func (w *view) siteLost(c *pool.Config, r *v1.Recovery) bool {
	return r.State == v1.Recovery_CUT_OFF && w.heard.Has(c.Recovery) && (c.InSync.With(c.Primary) & w.reached).Empty()
}

func (w *view) failOverAdvice(c *pool.Config, r *v1.Recovery) string {
	n := w.node
	return fmt.Sprintf("%s cannot be reached on %s. %s If its site is lost: %s",
		n.VMName(c.VM), n.MemberName(c.Primary), w.DescribeRecoveryPoint(c, r), w.FailOverCommands(c))
}

// DescribeRecoveryPoint says in a sentence which writes a VM's recovery copy has.
func (r *Reporter) DescribeRecoveryPoint(c *pool.Config, state *v1.Recovery) string {
	host := r.node.MemberName(c.Recovery)
	if state.CompleteUntil == nil {
		return fmt.Sprintf("The age of the recovery copy on %s is not known.", host)
	}
	return fmt.Sprintf("The recovery copy on %s is complete until %s, %s ago.",
		host, units.Time(state.CompleteUntil.AsTime()), units.Age(state.GetAgeMs()))
}

// FailOverCommands returns what has to be typed to start a VM from its recovery copy.
func (r *Reporter) FailOverCommands(c *pool.Config) string {
	n := r.node
	failOver := api.Command("recovery", "start", n.VMName(c.VM))
	if n.Decides() {
		return failOver
	}
	return fmt.Sprintf("on %s, run %s, then %s", n.MemberName(c.Recovery), api.Command("declare-dead", n.MemberName(c.Primary)), failOver)
}

// recoveryToDo returns what a person has to do about the recovery copy of a VM whose host is reachable. An unreachable
// host has an item of its own.
func (w *view) recoveryToDo(c *pool.Config, v *v1.VM) (item todo.Item, found bool) {
	r := v.Recovery
	switch late := r.AgeMs == nil || r.GetAgeMs() > uint64(r.TargetMs); {
	case r.FailedOver && r.State == v1.Recovery_ON_TARGET:
		text := fmt.Sprintf("%s runs on its recovery host %s, and %s has caught up. To return it, with one reboot: %s",
			v.Name, v.RunsOn, v.RecoveryCopy, api.Command("fail-back", v.Name))
		return todo.CanFailBack.Item(v.Name, v.RunsOn, text), true
	case r.FailedOver && !w.heard.Has(c.Recovery):
	case r.State != v1.Recovery_FIRST_COPY && late && w.recoveryBehind(c):
		text := fmt.Sprintf("%s is off, and its recovery copy on %s may lack its last writes. Check the link to %[2]s, and its disk.", v.Name, v.RecoveryCopy)
		return todo.RecoveryBehind.Item(v.Name, v.RecoveryCopy, text), true
	case r.FailedOver && c.Off:
		text := fmt.Sprintf("%s is off on its recovery host %s, and can return to %s only while it runs. Start it first: %s",
			v.Name, v.RunsOn, v.RecoveryCopy, api.Command("start", v.Name))
		return todo.FailedOverOff.Item(v.Name, v.RunsOn, text), true
	case r.State == v1.Recovery_LATE && r.BandwidthBitsPerSecond != 0:
		text := fmt.Sprintf("%s Check the link to %s, its disk, and the limit of %s.",
			describeLateness(v), v.RecoveryCopy, units.BitRate(r.BandwidthBitsPerSecond))
		return todo.RecoveryLate.Item(v.Name, v.RecoveryCopy, text), true
	case r.State == v1.Recovery_LATE || r.State == v1.Recovery_CUT_OFF && w.heard.Has(c.Primary) && late:
		text := fmt.Sprintf("%s Check the link to %s, and its disk.", describeLateness(v), v.RecoveryCopy)
		return todo.RecoveryLate.Item(v.Name, v.RecoveryCopy, text), true
	}
	return todo.Item{}, false
}

// recoveryBehind reports whether a VM is off, and its host has not seen the recovery copy get its last writes. The copy's age does
// not tell, because that keeps growing while nothing is sent.
func (w *view) recoveryBehind(c *pool.Config) bool {
	switch {
	case !c.Off || c.Recovery == model.NoNode:
		return false
	case c.Primary == w.self:
		return !w.node.RecoveryCurrent(c.VM)
	}
	return w.facts.Answered.Has(c.Primary) && w.reports[c.Primary].vms[w.node.VMName(c.VM)].RecoveryBehind
}

// describeLateness leaves the age out, so that the item stays the same while the copy is late.
func describeLateness(v *v1.VM) string {
	return fmt.Sprintf("the recovery copy of %s on %s is older than its target of %v.",
		v.Name, v.RecoveryCopy, time.Duration(v.Recovery.TargetMs)*time.Millisecond)
}
