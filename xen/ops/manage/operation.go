package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/ops/replace"
	"holdfast/xen/pool/operations"
)

// runner authorizes commands, forwards them, and takes their operations through the steps of their plans.
type runner struct {
	*core
	reverter *reverter
	follower *follower

	commands   map[string]command
	operations []*operation // the most recent ones, the newest last
	forwarded  []routed     // the most recent commands that were sent on to a host

	staged  map[string]*operations.Record // of the imports whose callers are writing the disks, by folder
	retries map[retryKey]*retry
}

// operation is a command that is being carried out, or has been. The loop owns it; callers wait on its channels, and read answer
// after done.
type operation struct {
	id        string // chosen by the caller; may be empty
	principal string
	request   *v1.DoRequest // nil after the answer, as is plan
	plan      *plan

	identities identities // of what the request named when it was planned

	record *operations.Record // what every member shows of it; nil for a dry run, and if it was refused for good before it began
	effect *effect            // what the record waits for after the answer; nil: nothing
	failed bool               // it has begun, and certainly will not have its effect

	shutdowns shutdownWait

	begun  chan struct{} // closed when the plan's begin is over, or the command was answered before it
	done   chan struct{} // closed when there is an answer
	answer *v1.DoResponse
}

// maxOperations is how many operations are kept for callers who send a command again.
const maxOperations = 1000

// operationOf returns the operation of a request that was seen before, or nil.
func (m *runner) operationOf(r request) *operation {
	if i := slices.IndexFunc(m.operations, func(op *operation) bool { return op.id == r.OrderId }); i >= 0 && r.OrderId != "" {
		return m.operations[i]
	}
	return nil
}

// start plans a request and starts its operation. For a request that was seen before it returns the earlier operation.
func (m *runner) start(r request, planner planner) *operation {
	if op := m.operationOf(r); op != nil {
		return op
	}
	op := &operation{id: r.OrderId, principal: r.principal.Name, request: r.DoRequest, begun: make(chan struct{}), done: make(chan struct{})}
	op.identities = identities{}
	var err error
	switch op.plan, err = m.plan(r, m.refusingNamesakes(planner, op.identities)); {
	case err != nil:
		m.refuseUnplanned(r, op, err)
	case r.DryRun:
		m.dryRun(r, op)
		return op
	default:
		m.operations = append(m.operations, op)
		m.operations = slices.Delete(m.operations, 0, max(0, len(m.operations)-maxOperations))
		op.record = m.recordFor(r, op.plan)
		op.plan.record, op.plan.percent = op.record, new(atomic.Pointer[uint32])
		op.shutdowns = m.shutdownWaitOf(r.DoRequest, op.plan)
		m.follower.add(op)
		m.supersede(op)
		return op
	}
	close(op.begun)
	return op
}

// refuseUnplanned answers a command that does not begin.
func (m *runner) refuseUnplanned(r request, op *operation, err error) {
	refusal := m.answerOf(err)
	op.record = m.noteRefusedRetry(r, refusal)
	op.finish(refusal)
}

// inProgress reports whether an operation that has no answer yet has a plan that matches.
func (m *runner) inProgress(matches func(*plan) bool) bool {
	return slices.ContainsFunc(m.operations, func(op *operation) bool { return op.plan != nil && matches(op.plan) })
}

func (m *runner) begin(op *operation) {
	if op.plan.begin == nil {
		m.afterBegin(op, nil)
		return
	}
	op.plan.begin(func(err error) { m.afterBegin(op, err) })
}

func (m *runner) afterBegin(op *operation, err error) {
	defer close(op.begun)
	if err != nil {
		m.operations = slices.DeleteFunc(m.operations, func(other *operation) bool { return other == op }) // it may be tried again
		m.answer(op, m.answerOf(err))
		return
	}
	m.prepare(op)
}

func (m *runner) prepare(op *operation) {
	p := op.plan
	if p.prepare == nil {
		m.submit(op)
		return
	}
	m.outside(p.prepare, func(err error) {
		if err == nil && p.renew != nil && !p.renew(&p.engineCommand) {
			err = m.explain(p, model.CodeChanged, "")
		}
		if err != nil {
			m.conclude(op, m.answerOf(err))
			return
		}
		m.submit(op)
	})
}

func (m *runner) submit(op *operation) {
	p := op.plan
	if p.run != nil {
		m.run(op)
		return
	}
	if p.local && p.followUp != nil {
		m.followUp(op)
		return
	}
	if p.local {
		m.conclude(op, p.answer(v1.DoResponse_DONE, p.result))
		return
	}
	m.node.Submit(p.engineCommand, func(n *model.Notice) { // in the middle of a step of the engine
		switch {
		case n.Code == model.CodeChanged && p.renew != nil && p.renew(&p.engineCommand):
			m.node.Soon(func() { m.submit(op) })
		case n.Kind == model.NoticeDone && p.followUp != nil:
			m.followUp(op)
		case n.Kind == model.NoticeRefused && !m.migratedMeanwhile(p, n.Code):
			op.failed = n.Code == model.CodeFailed
			m.conclude(op, m.answerOf(m.explain(p, n.Code, n.Detail)))
		default:
			m.concludeAfterShutdown(op, p.answer(v1.DoResponse_DONE, p.result))
		}
	})
}

func (m *runner) run(op *operation) {
	p := op.plan
	ctx, cancel := context.WithCancel(m.node.Context())
	ctx = op.record.Cancellable(ctx)
	m.outside(func(context.Context) error { return p.run(ctx) }, func(err error) {
		defer cancel()
		if err == nil && p.next != nil {
			var next *plan
			if next, err = p.next(); err == nil {
				next.record, next.percent = op.record, new(atomic.Pointer[uint32])
				op.plan = next
				m.prepare(op)
				return
			}
		}
		answer := p.answer(v1.DoResponse_DONE, p.result)
		if err != nil {
			if !op.record.Ended() { // a run that has ended its record knows best what it has changed
				err = cmp.Or(op.record.Commit(), err) // a cancellation is the cause of whatever followed it
			}
			answer = m.answerOf(err)
			if !errors.As(err, new(answerError)) {
				op.record.Fail(answer.Text)
			}
		}
		m.concludeAfterShutdown(op, answer)
	})
}

// runProgress says how far the plan's run is, or returns "". It goes in steps of 5%, because callers print each change.
func (op *operation) runProgress() string {
	if op.plan == nil || op.plan.run == nil || op.plan.percent == nil { // a dry run has no progress
		return ""
	}
	if percent := op.plan.percent.Load(); percent != nil {
		return strings.TrimSpace(fmt.Sprintf("%s %d%% done.", op.plan.progress, *percent/5*5))
	}
	return op.plan.progress
}

func (m *runner) followUp(op *operation) {
	p := op.plan
	m.outside(p.followUp, func(err error) {
		answer := p.answer(v1.DoResponse_DONE, p.result)
		if err != nil {
			op.failed = errors.As(err, new(definiteError)) || errors.As(err, new(replace.Definite))
			answer = incomplete(p, events.Sentence(m.node, err.Error()))
		}
		m.concludeAfterShutdown(op, answer)
	})
}

// conclude records the outcome of an operation as an event, undoes its begin if it was refused, and answers.
func (m *runner) conclude(op *operation, answer *v1.DoResponse) {
	p := op.plan
	if !op.willBeRetried(answer) {
		m.recordOutcome(op.principal, p, answer)
	}
	if p.undo != nil && answer.State == v1.DoResponse_REFUSED {
		p.undo(func() { m.answer(op, answer) })
		return
	}
	m.answer(op, answer)
}

func (m *runner) recordOutcome(principal string, p *plan, answer *v1.DoResponse) {
	outcome := strings.Replace(answer.Text, p.confidential, "", 1)
	m.cfg.Events.Action(principal, p.vm, p.member, "%s asked to %s. %s", principal, p.action, outcome)
}

// outside runs a step in a goroutine of its own, and then hands its result to the loop. The step outlives the caller's request.
func (m *runner) outside(step func(context.Context) error, then func(error)) {
	go func() {
		err := step(m.node.Context())
		m.node.Post(func() { then(err) })
	}()
}

func (op *operation) finish(answer *v1.DoResponse) {
	op.answer = op.label(answer)
	if invitesRequest(answer) {
		answer.Identities = op.identities
	}
	op.request, op.plan = nil, nil
	close(op.done)
}

// label adds the operation's IDs to an answer.
func (op *operation) label(answer *v1.DoResponse) *v1.DoResponse {
	answer.OrderId = op.id
	if op.record != nil {
		answer.OperationId = op.record.ID()
	}
	return answer
}

// awaitBegin answers a caller who does not wait for the outcome. It must not be called in the loop.
func (op *operation) awaitBegin(ctx context.Context) (*v1.DoResponse, error) {
	select {
	case <-op.begun:
	case <-ctx.Done():
	}
	select {
	case <-op.done:
		return op.answer, nil
	default:
	}
	if err := context.Cause(ctx); errors.Is(err, node.ErrStopping) {
		return nil, err
	}
	return op.label(accepted("Accepted.")), nil
}

// plan plans a request, and applies the options that all commands have.
func (m *runner) plan(r request, planner planner) (*plan, error) {
	if why := m.cfg.Cluster.Exclusion(); why != "" {
		return nil, refuse(model.CodeNoMember, why, "holdfast status")
	}
	c := m.commandOf(r)
	if !c.allows(r) { // adminIf may depend on the pool, which can change during an inspection
		return m.deny(r)
	}
	m.reverter.expectShutdown(r)
	p, err := planner(r)
	if err = m.checkOverlap(r, p, err); err == nil && c.confirm != nil {
		err = c.confirm(r, p)
	}
	if err != nil {
		return nil, err
	}
	if r.UntilBoot && !p.unconditional {
		if err := m.reverter.revertAfterBoot(p); err != nil {
			return nil, err
		}
	}
	if r.Expect != "" && p.vm != "" {
		gen := m.node.Pool().VM(cmp.Or(p.engineCommand.VM, m.node.FindVM(p.vm))).Gen
		if r.Expect != gen.String() {
			return nil, m.explain(p, model.CodeChanged, "")
		}
		if !p.unconditional {
			p.engineCommand.Expect, p.renew = gen, nil
		}
	}
	p.engineCommand.Within = max(p.engineCommand.Within, r.patience()) // a planner may know that its command takes longer
	// What is already in the way is reported before anything is begun, and to callers who will not hear the engine's answer.
	needsPrecheck := r.DryRun || r.NoWait || p.begin != nil || p.supersedes != nil
	if p.local || !needsPrecheck {
		return p, nil
	}
	err = m.precheck(p)
	switch asksEngine := !r.NoWait && !r.UntilBoot && p.begin == nil; {
	case err == nil || !m.node.Moot(&p.engineCommand):
	case p.supersedes != nil: // it is so only for the moment
		err = nil
	case asksEngine:
		p.local, p.impact, err = true, "That is so already. "+noImpact, nil // the command would succeed, so its dry run does
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// migratedMeanwhile reports whether the engine refused a migration only because another one has moved the VM to the same host.
func (m *runner) migratedMeanwhile(p *plan, code model.Code) bool {
	c, migration := m.node.Pool().VM(p.engineCommand.VM), p.engineCommand.Kind == model.CommandMigrate || p.engineCommand.Kind == model.CommandHandOver
	return migration && code == model.CodeNotHere && c.Primary == p.engineCommand.Node && !c.Off
}
