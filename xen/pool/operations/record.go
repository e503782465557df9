package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// ErrCancelled is wrapped by the cause of a cancelled operation's context.
var ErrCancelled = errors.New("it was cancelled")

const codeHandedOver = "HANDED_OVER"

// maxText is the size in bytes at which each text of a record is cut.
const maxText = 2 << 10

// Spec describes an operation that begins. Viewers read it and all later texts, so those must not quote a secret or a guest's
// configuration.
type Spec struct {
	Command, Action, Author, VM, Member, Phase string // as in v1.Operation
	// Source is another VM whose disks it reads. Only its owner knows that.
	Source string

	// Role is the least that may cancel it.
	Role api.Role
	// Request is only passed to Config.Observe. It is nil for what the pool does by itself.
	Request *v1.DoRequest
}

// Record is the owner's handle on an operation. Once that has ended, its methods change nothing, except Retry.
type Record struct {
	registry *Registry
	id       string
	spec     Spec

	// The registry's mutex guards these.
	op        *v1.Operation
	cancel    context.CancelCauseFunc
	cancelled error
}

// Begin adds a running operation.
func (r *Registry) Begin(spec Spec) *Record {
	r.mu.Lock()
	r.begun++
	record := &Record{registry: r, id: fmt.Sprintf("%s-%d", r.incarnation, r.begun), spec: spec}
	op := &v1.Operation{
		Id: record.id, Command: spec.Command, Action: clip(spec.Action), Author: spec.Author, Vm: spec.VM, Member: spec.Member,
		Owner: r.name, State: v1.Operation_RUNNING, Text: "In progress.", Started: timestamppb.Now(), Phase: spec.Phase,
	}
	r.running = append(r.running, record)
	record.publish(op)
	var excess *Record
	if len(r.running) > maxRunning {
		excess = r.running[0]
	}
	r.mu.Unlock()

	record.observe(op)
	if excess != nil {
		excess.Report(unknownOutcome(r.name + " has too many operations to follow this one any longer"))
	}
	return record
}

// Retry has a failed operation run again, and reports whether it had failed. It is for what the pool repeats by itself, whose attempts
// would otherwise crowd out all other records.
func (r *Record) Retry() bool {
	r.registry.mu.Lock()
	op := proto.CloneOf(r.op)
	failed := op.State == v1.Operation_FAILED
	if failed {
		setProgress(op, &v1.Operation{State: v1.Operation_RUNNING, Text: "It has failed before, and is being retried."})
		op.Ended = nil
		r.registry.running = append(r.registry.running, r)
		r.publish(op)
	}
	r.registry.mu.Unlock()

	if failed {
		r.observe(op)
	}
	return failed
}

// ID returns the operation's ID.
func (r *Record) ID() string { return r.id }

// Ended reports whether the operation has an outcome.
func (r *Record) Ended() bool {
	r.registry.mu.Lock()
	defer r.registry.mu.Unlock()
	return !isRunning(r.op)
}

// Report takes over the state, code, text, warning, next command and percentage of progress. Any state but RUNNING ends the operation.
func (r *Record) Report(progress *v1.Operation) {
	r.change(func(op *v1.Operation) { setProgress(op, progress) })
}

// SetPercent says how far the operation is.
func (r *Record) SetPercent(percent uint32) {
	r.change(func(op *v1.Operation) { op.Percent = &percent })
}

// Describe replaces what the Spec has said about an operation that began before its details were known.
func (r *Record) Describe(action, vm, member string) {
	r.change(func(op *v1.Operation) { op.Action, op.Vm, op.Member = clip(action), vm, member })
}

// SetPhase says which phase of package activity the operation is in; "" is none.
func (r *Record) SetPhase(phase string) {
	r.change(func(op *v1.Operation) { op.Phase = phase })
}

// SetRollout names the rollout that the operation has begun: see Registry.EndRollout.
func (r *Record) SetRollout(id string) {
	r.change(func(op *v1.Operation) { op.Rollout = id })
}

// Succeed ends an operation whose effect has happened.
func (r *Record) Succeed(text string) {
	r.Report(&v1.Operation{State: v1.Operation_SUCCEEDED, Text: text})
}

// Fail ends an operation that will not have its effect. One that was cancelled ends as CANCELLED.
func (r *Record) Fail(text string) {
	r.change(func(op *v1.Operation) {
		outcome := &v1.Operation{State: v1.Operation_FAILED, Code: "FAILED", Text: text}
		if r.cancelled != nil {
			outcome = &v1.Operation{State: v1.Operation_CANCELLED, Code: "CANCELLED", Text: fmt.Sprintf("Not completed: %v.", r.cancelled)}
		}
		setProgress(op, outcome)
	})
}

// HandOver ends an operation that has changed nothing, and that another member continues under a record of its own. Lists show only that one.
func (r *Record) HandOver(member string) {
	r.Report(&v1.Operation{State: v1.Operation_REFUSED, Code: codeHandedOver, Text: "It continues on " + member + ".", Next: "holdfast operations"})
}

// Cancellable lets callers cancel the operation, and returns the context that then ends. The owner calls Fail when its work has
// stopped. The parent context has to end after the operation, which frees this one.
func (r *Record) Cancellable(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	r.change(func(op *v1.Operation) { r.cancel, op.Cancellable = cancel, true })
	return ctx
}

// Commit marks the point from which the operation cannot be cancelled. It fails if a cancellation came first.
func (r *Record) Commit() error {
	r.change(func(op *v1.Operation) { op.Cancellable = false })
	return r.cancelled // nobody changes it any more
}

// Cancel asks the operation to stop, and reports whether it was cancellable. why is a clause, such as "its schedule has changed".
func (r *Record) Cancel(why string) (accepted bool) {
	r.change(func(op *v1.Operation) {
		if !op.Cancellable {
			return
		}
		accepted = true
		r.cancelled = fmt.Errorf("%w, because %s", ErrCancelled, why)
		r.cancel(r.cancelled)
		op.Cancellable, op.Text = false, "It is being cancelled."
	})
	return accepted
}

// change edits a copy of a running record with the mutex held, and publishes it if it differs.
func (r *Record) change(edit func(*v1.Operation)) {
	r.registry.mu.Lock()
	op := proto.CloneOf(r.op)
	if isRunning(op) {
		edit(op)
	}
	differs := !proto.Equal(op, r.op)
	if differs {
		r.publish(op)
	}
	r.registry.mu.Unlock()

	if differs && !isRunning(op) {
		r.observe(op)
		r.spec.Request = nil
	}
}

// publish makes op the next revision. It needs the mutex.
func (r *Record) publish(op *v1.Operation) {
	registry := r.registry
	if !isRunning(op) {
		op.Ended = timestamppb.Now()
		registry.running = slices.DeleteFunc(registry.running, func(other *Record) bool { return other == r })
	}
	op.Revision++
	r.op = op
	registry.version++
	registry.entries[r.id] = &entry{op: op, version: registry.version, stored: time.Now()}
	registry.announce()
	registry.cfg.Node.Soon(registry.sendToAll)
}

func (r *Record) observe(op *v1.Operation) {
	if observe := r.registry.cfg.Observe; observe != nil {
		observe(op, r.spec.Request)
	}
}

func setProgress(op, progress *v1.Operation) {
	op.State, op.Code, op.Percent = progress.State, progress.Code, progress.Percent
	op.Text, op.Warning, op.Next = clip(progress.Text), clip(progress.Warning), clip(progress.Next)
	if !isRunning(op) {
		op.Cancellable, op.Phase = false, ""
	}
}

// clip bounds a text, and makes it valid UTF-8: it may quote the output of a program.
func clip(text string) string {
	if len(text) > maxText {
		text = text[:maxText] + " …"
	}
	return strings.ToValidUTF8(text, "")
}
