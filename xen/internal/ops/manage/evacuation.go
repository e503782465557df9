package manage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/core/node"
)

// The commands maintain and leave empty a host, and resume takes that back.

// listGuestsWait is how long they wait for the host's list of guests. A host with a hung toolstack is one that needs maintenance.
const listGuestsWait = 3 * time.Second

func (m *moveCommands) inspectMaintain(ctx context.Context, r request) (planner, error) {
	return m.inspectEvacuation(ctx, r.GetMaintain().GetMember(), m.planMaintain)
}

func (m *moveCommands) inspectLeave(ctx context.Context, r request) (planner, error) {
	return m.inspectEvacuation(ctx, r.GetLeave().GetMember(), m.planLeave)
}

// inspectEvacuation adds a warning to a plan if the host has guests that the pool will not move. It must not be called in the loop.
func (m *moveCommands) inspectEvacuation(ctx context.Context, name string, planner planner) (planner, error) {
	host, err := inLoop(m.node, func() model.NodeSet {
		return model.Nodes(m.node.FindMember(name)) & m.node.Pool().Members().Hosts & m.heard()
	})
	if err != nil || host.Empty() {
		return planner, err
	}
	ctx, cancel := context.WithTimeout(ctx, listGuestsWait)
	defer cancel()
	var warning string
	if guests, err := m.cfg.Drill.UnmanagedOn(ctx, host.First()); err != nil {
		warning = fmt.Sprintf(" It is not known whether %s runs VMs outside the pool: check with xl list.", name)
	} else if len(guests) > 0 {
		warning = fmt.Sprintf(" VMs outside the pool do not move, and stop if %s is switched off: %s.", name, events.Some(guests))
	}
	return func(r request) (*plan, error) {
		p, err := planner(r)
		if err == nil {
			p.warning += warning
		}
		return p, err
	}, nil
}

func (m *moveCommands) planMaintain(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderMaintain, "maintain", r.GetMaintain().GetMember())
	if err != nil {
		return nil, err
	}
	if !r.UntilBoot { // a host that shuts down stops its guests in any case
		if err := m.refuseEvacuation(p.order.Node); err != nil {
			return nil, err
		}
	}
	p.action = "put " + p.member + " into maintenance"
	p.result = p.member + " is in maintenance. Its VMs are migrated away where possible; do not switch it off before they are."
	p.explain = func(code model.Code, _ string) error {
		if code != model.CodeUnavailable {
			return nil
		}
		return refuse(code, p.member+" is in maintenance already.", api.Command("resume", p.member))
	}
	return p, nil
}

func (m *moveCommands) planLeave(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderLeave, "leave", r.GetLeave().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "remove "+p.member+" from the pool", p.member+" leaves the pool as soon as no other member needs it."
	if r.DryRun || r.NoWait { // a caller that waits follows them in the status, and would repeat a warning when it is no longer true
		for _, obstacle := range m.cfg.Status.LeaveObstacles(p.order.Node) {
			p.warning += " " + obstacle
		}
	}
	return p, nil
}

const resumeImpact = noImpact + " VMs stay where they are, unless a policy moves one at level ft, which pauses it briefly."

// planResume plans to end a host's maintenance or, if it is leaving, to cancel that.
func (m *moveCommands) planResume(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderResume, "resume", r.GetResume().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "put "+p.member+" back into service", p.member+" is back in service."
	p.explain = func(code model.Code, _ string) error {
		if code != model.CodeUnavailable {
			return nil
		}
		return refuse(code, p.member+" is neither in maintenance nor leaving the pool.", "holdfast status")
	}
	if members, host := m.node.Pool().Members(), p.order.Node; members.Leaving.Has(host) {
		p.order.Kind, p.explain = model.OrderJoin, nil
		p.action, p.result = "keep "+p.member+" in the pool", p.member+" stays in the pool."
		if members.Maintenance.Has(host) {
			p.warning = " It is still in maintenance. To end that, repeat the command."
		}
		p.followUp = func(ctx context.Context) error { return m.undoLateJoin(ctx, host) }
	}
	return p, nil
}

// undoLateJoin removes a host again that had left just before its leave was cancelled. The pool has dropped its name and key by then.
func (m *moveCommands) undoLateJoin(ctx context.Context, host model.NodeID) error {
	known, err := inLoop(m.node, func() bool {
		return m.node.Pool().Document(model.DocumentKey{Node: host, Number: node.DocumentMember}).Data != ""
	})
	if err != nil || known {
		return err
	}
	return errors.Join(errors.New("it had left already, and needs a new invitation"), m.node.Commit(ctx, model.Order{Kind: model.OrderLeave, Node: host}))
}

// evacuationImpact says what happens to the VMs that run on a host when it is to be emptied.
func (m *moveCommands) evacuationImpact(_ request, p *plan) string {
	const crash = "are stopped without a shutdown and booted on their other host"
	var reboot, pause, rebootLater, pauseLater, stay []string
	host, members := p.order.Node, m.node.Pool().Members()
	usable := m.heard() &^ (members.Maintenance | members.Leaving)
	for _, c := range m.node.Pool().VMs() {
		name, other := m.node.VMName(c.VM), c.Homes.Other(c.Primary)
		switch ready := usable.Has(other) && c.InSync.Has(other) && !c.DiskOnly; {
		case c.Primary != host || c.Off:
		case c.Level == model.LevelNone || other == model.NoNode:
			stay = append(stay, name)
		case c.Level == model.LevelFT && ready:
			pause = append(pause, name)
		case c.Level == model.LevelFT:
			pauseLater = append(pauseLater, name)
		case ready:
			reboot = append(reboot, name)
		default:
			rebootLater = append(rebootLater, name)
		}
	}
	var sentences []string
	for _, group := range []struct {
		what string
		vms  []string
	}{
		{"These " + crash + ", as after a power cut", reboot},
		{"These pause briefly, and continue on their other host", pause},
		{"These cannot move now; as soon as they can, they " + crash, rebootLater},
		{"These cannot move now; as soon as they can, they pause briefly and move", pauseLater},
		{"These have no second copy, and keep running there", stay},
	} {
		if len(group.vms) > 0 {
			sentences = append(sentences, group.what+": "+events.Some(group.vms)+".")
		}
	}
	if sentences == nil {
		return fmt.Sprintf("No VM of the pool runs on %s. %s", m.node.MemberName(host), noImpact)
	}
	return strings.Join(sentences, " ")
}

func (m *moveCommands) leaveImpact(r request, p *plan) string {
	member := p.order.Node
	if member == m.node.Pool().Members().Witness {
		return noImpact + " Without a witness, a pool of two hosts loses its quorum when one of them fails."
	}
	text := m.evacuationImpact(r, p)
	for _, c := range m.node.Pool().VMs() {
		if c.Homes.Has(member) && !c.Shared {
			return text + " Each VM with a copy there has only one while that copy is moved."
		}
	}
	return text
}
