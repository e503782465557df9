package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/ops/replace"
	"holdfast/xen/pool/activity"
	"holdfast/xen/vm/guest"
)

// planRestart extends the plan that stores a pending configuration, so that the VM is then restarted with it.
func (m *configCommands) planRestart(r request, p *plan, change *reconfiguration) error {
	c := m.node.Pool().VM(change.vm.VM)
	if err := m.checkRestart(p, &c, change); err != nil {
		return err
	}
	limit := m.shutdownTime(r, c.VM)
	changes := strings.Join(change.changes, "; ")
	p.action = "restart " + p.vm + " with a new configuration"
	p.progress = p.vm + " is shutting down, and then starts with its new configuration."
	p.result = fmt.Sprintf("%s has these changes: %s.", p.vm, changes)
	p.consequence = strings.TrimSpace(fmt.Sprintf("%s would get these changes: %s. %s", p.vm, changes, m.describeRemoved(change, "will be", false)))
	p.impact = restartImpact(p.vm, limit)
	checkStored := p.followUp
	p.followUp = func(ctx context.Context) error {
		if err := checkStored(ctx); err != nil {
			return err
		}
		return m.restart(ctx, p, change, limit)
	}
	return nil
}

func restartImpact(vm string, limit time.Duration) string {
	return describeShutdown(vm, limit) + " Its clients lose it until it has booted again."
}

// checkRestart refuses to shut a guest down if it is known already that it would not start again, or not with its changes.
func (m *configCommands) checkRestart(p *plan, c *pool.Config, change *reconfiguration) error {
	if m.node.Pool().Retired(pool.Part{Component: model.ComponentVM, VM: c.VM}) {
		return m.explain(p, model.CodeOutOfService, "")
	}
	for id := range change.neededHomes().All() {
		if _, answered := change.homes[id]; !answered {
			host := m.node.MemberName(id)
			text := fmt.Sprintf("%s does not respond, so %s cannot get these changes now. They can be saved for its next start.", host, p.vm)
			return refuse(model.CodeNoAnswer, text, api.Command("status")).about(p.vm, host)
		}
	}
	if err := m.checkAdded(change); err != nil {
		return m.invalid(err)
	}
	stop := &plan{engineCommand: model.Command{Kind: model.CommandStop, VM: c.VM}, vm: p.vm, command: p.command}
	return cmp.Or(m.checkStart(c), m.precheck(stop))
}

// restart returns nil when the VM has been switched on with its changes. It must not be called in the loop.
func (m *configCommands) restart(ctx context.Context, p *plan, change *reconfiguration, limit time.Duration) error {
	id := change.vm.VM
	refusal, err := inLoop(m.node, func() error {
		p.command = api.Command("config", p.vm, "--restart") // the changes are stored, so a failure must not suggest them again
		return refusalOf(m.cfg.Activity.Check(activity.Request{Command: activity.Restart, VM: id}))
	})
	if refusal != nil {
		return errors.New("the changes are stored, but something else came first. " + strings.TrimSuffix(refusal.Error(), "."))
	} else if err != nil {
		return err
	}
	warning, err := m.replacer.Restart(ctx, id, limit)
	if errors.Is(err, replace.ErrSwitchedOff) {
		return errors.New(p.vm + " was switched off meanwhile, and gets the changes at its next start")
	} else if err != nil {
		return err
	}
	failure, err := inLoop(m.node, func() error {
		p.warning += warning
		return m.checkRestarted(p.vm, change, warning)
	})
	return cmp.Or(err, failure)
}

// checkRestarted judges a restart that is over by the pool's log, because another member or another command may have ended it.
func (m *configCommands) checkRestarted(vm string, change *reconfiguration, warning string) error {
	now := m.storedConfigs(change.vm.VM)
	switch {
	case now.definition.Config == change.next.Config:
		return nil
	case now.vm.Gen == 0 || now.vm.Off:
		return definiteError{errors.New("another command has stopped " + vm + " meanwhile, so it stays off")}
	case now.definition.Config != change.definition.Config:
		return errors.New("another command has changed " + vm + " meanwhile. Check its configuration")
	}
	why := cmp.Or(warning, " A failover or another command came in between")
	return definiteError{errors.New(vm + " is on, but has not got the changes." + strings.TrimSuffix(why, "."))}
}

// startForRestart is replace.Config.Start.
func (m *powerCommands) startForRestart(ctx context.Context, id model.VMID, mayWait bool) (warning string, err error) {
	warning, err = m.startAgain(ctx, id, mayWait)
	refused, isAnswer := errors.AsType[answerError](err)
	if isAnswer && refused.answer.State == v1.DoResponse_REFUSED && !isTemporary(refused.answer) {
		return "", replace.Definite{Err: err}
	}
	return warning, err
}

// startAgain takes the steps of the command start. It must not be called in the loop.
func (m *powerCommands) startAgain(ctx context.Context, id model.VMID, mayWait bool) (warning string, err error) {
	var p *plan
	err = cmp.Or(inLoop(m.node, func() (err error) {
		start := &v1.DoRequest_Start{Start: &v1.AboutVM{Vm: m.node.VMName(id)}}
		p, err = m.planStart(request{DoRequest: &v1.DoRequest{Order: start}})
		return err
	}))
	if err != nil || p.prepare == nil { // without that step, the VM is on already
		return "", err
	}
	if err := p.prepare(ctx); err != nil {
		return "", err
	}
	if err := cmp.Or(inLoop(m.node, func() error { return m.confirmRestart(p, mayWait) })); err != nil {
		return "", err
	}
	answer, err := m.node.Ask(ctx, p.engineCommand)
	if err != nil || answer.Kind == model.NoticeDone {
		return p.warning, err
	}
	return "", cmp.Or(inLoop(m.node, func() error {
		if m.node.Pool().VM(id).Gen != p.engineCommand.Expect { // whatever the reason was, the next step may be another
			return m.explain(p, model.CodeChanged, "")
		}
		return m.explain(p, answer.Code, answer.Detail)
	}))
}

// confirmRestart ties the order of a start to the generation in which its restart is still pending.
func (m *powerCommands) confirmRestart(p *plan, mayWait bool) error {
	c := m.node.Pool().VM(p.engineCommand.VM)
	_, pending := guest.PendingRestart(m.node, c.VM)
	_, hasChanges := m.node.PendingConfig(c.VM)
	switch {
	case !pending || !c.Off:
		return m.explain(p, model.CodeChanged, "")
	case mayWait && hasChanges && p.engineCommand.Data == "":
		return errors.New("its hosts are not ready for the changes")
	}
	if primary, _ := m.cfg.Inventory.Home(&c, c.Primary); primary.ShutdownFailed {
		p.warning += events.ShutdownFailedNote([]string{p.vm})
	} else if primary.Forced {
		p.warning += events.ForcedOffNote([]string{p.vm})
	}
	p.engineCommand.Expect = cmp.Or(p.engineCommand.Expect, c.Gen)
	return nil
}
