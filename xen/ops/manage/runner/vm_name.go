package runner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/names"
	"holdfast/xen/base/units"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/policyfile"
	"holdfast/xen/pool/settings"
)

// Commands, policies and mutes know a VM by its name. This file has what follows from that when a VM is added or removed.

// RequireFreeName refuses a new VM whose name means something else. advice says how to give it another one.
func (m *Core) RequireFreeName(name, advice string) error {
	var owner string
	switch {
	case name == names.Dom0:
		owner = "Each host has its own domain"
	case m.node.FindVM(name) != 0:
		owner = "The pool has a VM"
	case m.node.FindMember(name) != model.NoNode:
		owner = "The pool has a member"
	case m.cfg.Placement.Policies().HasGroup(name):
		owner = "The pool has a group"
	default:
		return nil
	}
	return Refuse(model.CodeExists, fmt.Sprintf("The name %s is already in use in the pool. %s named %[1]s. %[3]s", name, owner, advice), "holdfast status")
}

// DescribeInherited returns sentences, each after a space, about what a new VM gets because of its name.
func (m *Core) DescribeInherited(vm string) (text string) {
	policies := m.cfg.Placement.Policies()
	own := policies.Of(policyfile.VM, vm)
	var inherited []string
	for _, key := range slices.Sorted(maps.Keys(own)) {
		inherited = append(inherited, key+"="+own[key])
	}
	for _, rule := range policies.Apart {
		if slices.Contains(rule.VMs, vm) {
			inherited = append(inherited, fmt.Sprintf("the rule %q", policyfile.Separation{Apart: rule}))
		}
	}
	if len(inherited) > 0 {
		text = fmt.Sprintf(" %s inherits what the policies have for its name: %s.", vm, events.List(inherited))
	}
	if until, muted := m.mutedUntil(vm); muted { // an earlier release, or a removal that was interrupted, has left it
		text += fmt.Sprintf(" Alerts about %s are muted until %s.", vm, units.Time(until))
	}
	return text
}

func (m *Core) mutedUntil(vm string) (until time.Time, muted bool) {
	for _, mute := range settings.Mutes(m.node, time.Now()) {
		if mute.Name == vm && mute.Kind == settings.ByOperator {
			return mute.Until, true
		}
	}
	return time.Time{}, false
}

// unmuteTimeout is how long the removal of a VM waits for the pool to end its mute.
const unmuteTimeout = 10 * time.Second

// AlsoEndMute has a plan that removes a VM end that VM's mute, after its other follow-up work.
func (m *Core) AlsoEndMute(p *Plan) {
	if _, muted := m.mutedUntil(p.VM); !muted {
		return
	}
	earlier := p.FollowUp
	p.FollowUp = func(ctx context.Context) (err error) {
		if earlier != nil {
			err = earlier(ctx)
		}
		ctx, cancel := context.WithTimeout(ctx, unmuteTimeout)
		defer cancel()
		if settings.SetMute(ctx, m.node, settings.Mute{Name: p.VM}) != nil {
			p.Warning += " Alerts about its name may still be muted."
		}
		return err
	}
}
