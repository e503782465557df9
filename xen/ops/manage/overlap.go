package manage

import (
	"cmp"
	"context"
	"errors"
	"slices"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/activity"
)

// The runner asks package activity about every command, so no planner has to look at what else is under way.

// activityOf returns a command as the table of activities knows it.
func (m *runner) activityOf(r request) (asked activity.Request) {
	if r.field() == nil {
		return asked
	}
	asked.Command = activity.Command(r.field().Name())
	if form := m.commandOf(r).form; form != nil {
		asked.Command = cmp.Or(form(r), asked.Command)
	}
	asked.VM, asked.Host = m.node.FindVM(r.argument("vm")), m.node.FindMember(r.argument("member"))
	return asked
}

// formIf is for the column form of the table of commands.
func formIf(applies bool, form activity.Command) activity.Command {
	if applies {
		return form
	}
	return ""
}

func (m *core) formOfProtect(r request) activity.Command {
	boots := r.GetProtect().GetBoot() || r.GetProtectGuest().GetBoot() || r.GetProtectShared().GetBoot()
	return formIf(boots && m.node.FindVM(r.argument("vm")) == 0, activity.BootNewVM)
}

func formOfImport(r request) activity.Command {
	return formIf(r.GetImportVm().GetFolder() == "" && !r.GetImportVm().GetCancel(), activity.BootNewVM)
}

func formOfClone(r request) activity.Command {
	return formIf(r.GetCloneVm().GetSnapshot() == "", activity.ClonePresent)
}

func formOfConfigure(r request) activity.Command {
	return formIf(r.GetConfigure().GetRestart(), activity.Restart)
}

func formOfRestoreBackup(r request) activity.Command {
	return formIf(r.GetRestoreBackup().GetAs() != nil, activity.BootNewVM)
}

func formOfMaintain(r request) activity.Command {
	return formIf(r.UntilBoot, activity.MaintainUntilBoot)
}

// checkOverlap takes the result of a planner, and returns the error that the command gets, if any.
func (m *runner) checkOverlap(r request, p *plan, planErr error) error {
	asked := m.activityOf(r)
	if planErr != nil {
		return m.reviseAnswer(asked, planErr)
	}
	asked.Host = cmp.Or(p.worksOn, asked.Host)
	switch answer := m.cfg.Activity.Ask(asked); answer.Verdict {
	case activity.Refuse:
		return refusalOf(m.cfg.Activity.Explain(asked.Command, answer.Because[0]))
	case activity.Cancel:
		p.supersedes = answer.Because
		for _, a := range answer.Because {
			p.warning += " " + m.describeCancellation(a, r.DryRun)
		}
	}
	return nil
}

// reviseAnswer is checkOverlap for a planner that has answered by itself.
func (m *runner) reviseAnswer(asked activity.Request, planErr error) error {
	planned, isAnswer := errors.AsType[answerError](planErr)
	switch {
	case !isAnswer:
	case planned.answer.State == v1.DoResponse_POSSIBLE: // a dry run has to agree with its command
		return cmp.Or(refusalOf(m.cfg.Activity.Check(asked)), planErr)
	case planned.answer.State == v1.DoResponse_REFUSED && asked.VM != 0:
		// Work on the VM is the cause of much that a planner objects to, such as that the VM is off.
		if conflict := m.cfg.Activity.Check(asked); conflict != nil && conflict.VM != 0 {
			return refusalOf(conflict)
		}
	}
	return planErr
}

func (m *runner) describeCancellation(a activity.Activity, dryRun bool) string {
	what, is := "revert or restore", "is"
	if a.Phase == activity.Restarting {
		what = "restart"
	}
	if dryRun {
		is = "would be"
	}
	return "The " + what + " of " + m.node.VMName(a.VM) + " " + is + " cancelled."
}

// supersede cancels the operations that a plan ends, and then begins it. A restart has none that could be cancelled: the plan of stop
// replaces its document.
func (m *runner) supersede(op *operation) {
	toCancel := slices.DeleteFunc(slices.Clone(op.plan.supersedes), func(a activity.Activity) bool { return a.Operation == "" })
	if len(toCancel) == 0 {
		m.begin(op)
		return
	}
	var remaining activity.Activity
	m.outside(func(ctx context.Context) error {
		for _, remaining = range toCancel {
			if err := m.cfg.Operations.Supersede(ctx, remaining.Operation, op.principal); err != nil {
				return err
			}
		}
		return nil
	}, func(err error) {
		// It may have passed its decision just now. A host that shuts down cannot repeat its command, and waits for that instead.
		if err == nil || op.request.GetMaintain() != nil {
			m.begin(op)
			return
		}
		m.afterBegin(op, refusalOf(m.cfg.Activity.Explain("", remaining)))
	})
}
