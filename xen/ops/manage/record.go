package manage

import (
	"strings"

	"holdfast/xen/api/goal"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/operations"
)

// definiteError is the failure of a follow-up whose effect certainly will not happen. After any other, such as a timeout, it still may.
type definiteError struct{ error }

// beginRecord begins the record of a plan.
func (m *runner) beginRecord(r request, p *plan) *operations.Record {
	spec := operations.Spec{
		Action: p.action, Author: r.principal.Name, VM: p.vm, Member: p.member, Role: m.commandOf(r).role, Request: r.DoRequest,
		Command: r.name(), Phase: p.phase.String(),
	}
	if clone := r.GetCloneVm(); clone.GetSnapshot() == "" {
		spec.Source = clone.GetVm()
	}
	return m.cfg.Operations.Begin(spec)
}

// recordFor returns the record of an operation that starts. An import continues the one under which its data arrived, and a retry
// that of its first attempt.
func (m *runner) recordFor(r request, p *plan) *operations.Record {
	if record := m.resumeRetry(r, p); record != nil {
		return record
	}
	folder := r.GetImportVm().GetFolder()
	if record := m.staged[folder]; record != nil {
		delete(m.staged, folder)
		return record
	}
	return m.beginRecord(r, p)
}

// answer gives an operation its answer. That ends its record too, unless the effect is yet to come.
func (m *runner) answer(op *operation, answer *v1.DoResponse) {
	if op.willBeRetried(answer) {
		m.awaitRetry(retryKey{op.principal, op.request.RetryId}, op.record, op.plan, answer)
		op.finish(answer)
		return
	}
	outcome := outcomeOf(op.plan, answer)
	if op.failed {
		outcome.State = v1.Operation_FAILED
	}
	switch goal := goal.Of(op.request, answer); {
	case answer.State != v1.DoResponse_DONE:
	case answer.Staged != nil:
		outcome.State = v1.Operation_RUNNING
		m.staged[answer.Staged.Folder] = op.record
	case goal != nil:
		op.effect = &effect{goal: goal, command: op.plan.engineCommand, warning: outcome.Warning, applied: appliedWithAnswer(op.request)}
		op.effect.takenAlong = op.plan.takenAlong
		outcome.State, outcome.Warning = v1.Operation_RUNNING, ""
		if beginsRollout(op.request) {
			op.record.SetRollout(answer.Revision)
		}
		m.follower.wake()
	}
	op.record.Report(outcome)
	op.finish(answer)
}

func beginsRollout(r *v1.DoRequest) bool {
	return r.GetUpdate() != nil || r.GetRebootMember() != nil || r.GetAddLink() != nil
}

var outcomes = map[v1.DoResponse_State]v1.Operation_State{
	v1.DoResponse_DONE:      v1.Operation_SUCCEEDED,
	v1.DoResponse_REFUSED:   v1.Operation_REFUSED,
	v1.DoResponse_NOT_KNOWN: v1.Operation_NOT_KNOWN,
}

// outcomeOf returns what viewers may read of an answer.
func outcomeOf(p *plan, answer *v1.DoResponse) *v1.Operation {
	outcome := &v1.Operation{
		State: outcomes[answer.State], Code: answer.Code,
		Text:    strings.TrimSpace(strings.TrimSuffix(answer.Text, answer.Warning)),
		Warning: strings.TrimSpace(strings.Replace(answer.Warning, strings.TrimSpace(p.confidential), "", 1)),
	}
	if p.command == "" || !strings.Contains(answer.Next, p.command) { // a command line may have a secret
		outcome.Next = answer.Next
	}
	return outcome
}
