package runner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/activity"
)

// Reverter reverts the operations that are limited to the next boot.
type Reverter struct {
	*Core

	untilBootAt time.Time // when one was last recorded
}

// A host that is about to reboot gives up its guests until it has booted:
//
//	maintain ─► its guests move ─► stop, for those that cannot ─► the machine boots ─► resume, start
//
// What has to be reverted goes into the control log before the command does.

// untilBoot is a member's document with what it reverts when its machine has booted.
type untilBoot struct {
	Boot   string       // the boot during which that was last recorded; empty: there is nothing to revert
	Resume bool         // the member's maintenance ends
	Start  []model.VMID // these VMs are switched on
}

func (m *Reverter) untilBootKey() model.DocumentKey {
	return model.DocumentKey{Node: m.node.Self(), Number: node.DocumentUntilBoot}
}

func (m *Reverter) UntilBoot() (u untilBoot) {
	m.node.Read(m.untilBootKey(), &u)
	return u
}

// expectShutdown gives this host's guests their deadline if a request says that it is about to shut down. It does so even if the request
// is then refused, as without quorum, or because the host is in maintenance already.
func (m *Reverter) expectShutdown(r Request) {
	if r.UntilBoot && !r.DryRun && r.GetMaintain().GetMember() == m.node.SelfName() {
		m.cfg.Guests.ExpectShutdown()
	}
}

// revertAfterBoot has a plan's command be reverted when this machine has booted.
func (m *Reverter) revertAfterBoot(p *Plan) error {
	command := p.EngineCommand
	maintain := command.Kind == model.CommandMaintain && command.Node == m.node.Self()
	if !maintain && command.Kind != model.CommandStop {
		return Refuse(model.CodeInvalid, "Only maintenance of this host and stopping a VM can be limited to the next boot.", "")
	}
	p.AlsoPrepare(func(ctx context.Context) error {
		return m.changeUntilBoot(ctx, func(u *untilBoot) {
			u.Boot, m.untilBootAt = m.cfg.Boot, time.Now()
			u.Resume = u.Resume || maintain
			if !maintain && !slices.Contains(u.Start, command.VM) {
				u.Start = append(u.Start, command.VM)
			}
		})
	})
	return m.Precheck(p) // what somebody else has done before is not reverted
}

// changeUntilBoot rewrites the document. It must not be called in the loop, and calls change there.
func (m *Reverter) changeUntilBoot(ctx context.Context, change func(*untilBoot)) error {
	err := m.node.Rewrite(ctx, func() (model.Command, error) {
		u := m.UntilBoot()
		change(&u)
		return m.node.Write(m.untilBootKey(), u), nil
	})
	if err != nil {
		return fmt.Errorf("the pool could not record what to revert after the boot: %w", err)
	}
	return nil
}

// decidedWithin is how long after it was recorded in the document a command has certainly been decided.
const decidedWithin = time.Minute

// afterBoot returns the next command that reverts something because the machine has booted, or a zero one. Before the boot, its
// orders drop from the document what an operator has reverted already.
func (m *Reverter) afterBoot() model.Command {
	u, self, state := m.UntilBoot(), m.node.Self(), m.node.Pool()
	if u.Boot == "" {
		return model.Command{}
	}
	left := untilBoot{
		Boot: u.Boot, Resume: u.Resume && state.Members().Maintenance.Has(self),
		Start: slices.DeleteFunc(slices.Clone(u.Start), func(vm model.VMID) bool { return !state.VM(vm).Off }),
	}
	switch booted := u.Boot != m.cfg.Boot; {
	case booted && left.Resume:
		return model.Command{Kind: model.CommandResume, Node: self}
	case booted && len(left.Start) > 0:
		return model.Command{Kind: model.CommandStart, VM: left.Start[0]}
	case !booted && (time.Since(m.untilBootAt) < decidedWithin || left.Resume == u.Resume && len(left.Start) == len(u.Start)):
		return model.Command{}
	case !left.Resume && len(left.Start) == 0:
		left.Boot = ""
	}
	return m.node.Write(m.untilBootKey(), left)
}

// notice tells the other members when this machine is evacuated and about to reboot, so that they
// need not wait until it falls silent.
func (m *Reverter) notice(n *model.Notice) {
	switch n.Kind {
	case model.NoticeEvacuated:
		if u := m.UntilBoot(); !u.Resume || u.Boot != m.cfg.Boot {
			return
		}
		// The engine does not know that a VM which is off is about to start. Its restart or restore needs the other members, so
		// they hear of the reboot at the next such notice, or from drop_twins.
		maintain := activity.Request{Command: activity.MaintainUntilBoot, Host: m.node.Self()}
		if m.cfg.Activity.Ask(maintain).Verdict == activity.Allow {
			m.cfg.Guests.SetDeparting(true)
		}
	case model.NoticeResumed:
		m.cfg.Guests.SetDeparting(false)
		m.cfg.Guests.CancelShutdown()
		if m.UntilBoot().Resume { // there is no maintenance left to end; if this fails, afterBoot notices that
			go func() { _ = m.changeUntilBoot(m.node.Context(), func(u *untilBoot) { u.Resume = false }) }()
		}
	}
}
