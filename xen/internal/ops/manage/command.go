package manage

import (
	"cmp"
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// request is a command and the principal who gave it.
type request struct {
	*v1.DoRequest
	principal api.Giver
}

// patience returns how long the command may wait for what it needs.
func (r request) patience() time.Duration {
	order := model.Order{Within: min(time.Duration(r.WithinSeconds)*time.Second, time.Hour)}
	return order.Patience()
}

// A planner turns a request into a plan. It runs in the loop, and changes nothing. Its error is the answer: see answerError.
type planner func(request) (*plan, error)

// inspect gathers what a command's planner cannot find out in the loop, and returns the planner. It must not be called in the loop.
func (m *Manager) inspect(ctx context.Context, r request) (planner, error) {
	switch r.Order.(type) {
	case *v1.DoRequest_Protect:
		return m.inspectProtect(ctx, r)
	case *v1.DoRequest_ProtectGuest:
		return m.inspectProtectGuest(ctx, r)
	case *v1.DoRequest_ImportVm:
		return m.inspectImport(ctx, r)
	case *v1.DoRequest_ProtectShared:
		return m.inspectProtectShared(ctx, r)
	case *v1.DoRequest_Forget:
		m.checkCopies(ctx, r.GetForget().GetVm())
		return m.planForget, nil
	case *v1.DoRequest_Start:
		if r.DryRun || r.NoWait { // a start that may wait checks the copies itself, without a time limit
			m.checkCopies(ctx, r.GetStart().GetVm())
		}
		return m.planStart, nil
	case *v1.DoRequest_Stop:
		return m.planStop, nil
	case *v1.DoRequest_Migrate:
		return m.planMigrate, nil
	case *v1.DoRequest_MoveCopy:
		return m.inspectMoveCopy(ctx, r)
	case *v1.DoRequest_Grow:
		return m.inspectGrow(ctx, r)
	case *v1.DoRequest_KeepCopy:
		return m.inspectKeepCopy(ctx, r), nil
	case *v1.DoRequest_Backup:
		return onlyDryRun("/v1/download", m.planBackup), nil
	case *v1.DoRequest_Restore:
		return m.inspectRestore(r), nil
	case *v1.DoRequest_DiscardCopy:
		return m.planDiscardCopy, nil
	case *v1.DoRequest_ForceStart:
		return m.inspectForceStart(ctx, r), nil
	case *v1.DoRequest_AddRecovery:
		return m.inspectAddRecovery(ctx, r)
	case *v1.DoRequest_RemoveRecovery:
		return m.planRemoveRecovery, nil
	case *v1.DoRequest_TestRecovery:
		return m.planTestRecovery, nil
	case *v1.DoRequest_FailOver:
		return m.planFailOver, m.refreshRecovery(ctx, r.GetFailOver().GetVm())
	case *v1.DoRequest_FailBack:
		return m.planFailBack, m.refreshRecovery(ctx, r.GetFailBack().GetVm())
	case *v1.DoRequest_Maintain:
		return m.inspectEvacuation(ctx, r.GetMaintain().GetMember(), m.planMaintain)
	case *v1.DoRequest_Resume:
		return m.planResume, nil
	case *v1.DoRequest_Leave:
		return m.inspectEvacuation(ctx, r.GetLeave().GetMember(), m.planLeave)
	case *v1.DoRequest_DeclareDead:
		return m.planDeclareDead, nil
	case *v1.DoRequest_Set:
		return m.inspectSet(ctx, r)
	case *v1.DoRequest_Apart:
		return m.inspectApart(ctx, r.GetApart())
	case *v1.DoRequest_Apply:
		return m.inspectApply(ctx, r)
	case *v1.DoRequest_Place:
		return m.inspectPlace(ctx, r)
	case *v1.DoRequest_ShowConfig:
		return m.planShowConfig, nil
	case *v1.DoRequest_Configure:
		return m.inspectConfigure(ctx, r)
	case *v1.DoRequest_Settings:
		return m.planSettings, nil
	case *v1.DoRequest_RestartDaemon:
		return m.inspectRestartDaemon(ctx, r)
	case *v1.DoRequest_Drill:
		return m.inspectDrill(ctx, r)
	case *v1.DoRequest_Mute:
		return m.planMute, nil
	case *v1.DoRequest_Clear:
		return planClear, nil
	}
	const text = "This daemon does not know that command. It may be older than the program that sent it."
	return failing(refuse(model.CodeInvalid, text, "holdfast version")), nil
}

// failing returns a planner for a command that its inspection has refused. The refusal waits for the planner's turn, because a
// command that is sent again must get the answer of its first run.
func failing(err error) planner { return func(request) (*plan, error) { return nil, err } }

const (
	// maxWait is how long a call is kept open while there is nothing to report.
	maxWait = 50 * time.Second
	// answerDelay is how much longer than a command's patience its answer may take.
	answerDelay = 5 * time.Second
)

// Do runs a command, and waits a while for its answer. A command with an OrderId that is known is not run again.
func (m *Manager) Do(ctx context.Context, principal api.Giver, command *v1.DoRequest) (*v1.DoResponse, error) {
	r := request{command, principal}
	if principal.Role < api.Admin && r.GetProtect().GetConfig() != "" {
		return m.doWithoutConfig(ctx, r)
	}
	if principal.Role == api.Admin && r.GetProtectGuest() != nil { // anybody else is refused here
		return m.doOnHost(ctx, r, r.GetProtectGuest().On)
	}
	if r.GetGrow().GetDisk() != "" { // without one, it is about the devices that the operator has enlarged on this host
		return m.doOnHostOf(ctx, r, r.GetGrow().Vm)
	}
	return m.do(ctx, r)
}

func (m *Manager) do(ctx context.Context, r request) (*v1.DoResponse, error) {
	planner, err := m.inspect(ctx, r)
	if err != nil {
		return nil, err
	}
	op, err := inLoop(m.node, func() *operation { return m.start(r, planner) })
	if err != nil {
		return nil, err
	}
	ctx, cancel := m.whileRunning(ctx)
	defer cancel()
	if r.NoWait {
		return op.awaitBegin(ctx)
	}
	select {
	case <-op.done:
		return op.answer, nil
	case <-time.After(min(r.patience()+answerDelay, maxWait)):
		return inLoop(m.node, func() *v1.DoResponse { return m.pending(r) })
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// pending is the answer while an operation has none yet.
func (m *Manager) pending(r request) *v1.DoResponse {
	n := m.node
	c := n.Pool().VM(n.FindVM(r.GetStart().GetVm()))
	answer := accepted(r.OrderId, cmp.Or(m.cfg.Status.DescribeCheck(&c), "Accepted, and still in progress."))
	if !n.Decides() {
		answer.Code = codeName(model.CodeNoMajority)
		answer.Text = n.SelfName() + " has no quorum, so the operation is pending. It may still be carried out when quorum returns."
	}
	return answer
}

func accepted(id, text string) *v1.DoResponse {
	return &v1.DoResponse{State: v1.DoResponse_ACCEPTED, Text: text, Next: "holdfast events", OrderId: id}
}
