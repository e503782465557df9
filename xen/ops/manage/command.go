package manage

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/activity"
)

// request is a command and the principal who gave it.
type request struct {
	*v1.DoRequest
	principal api.Principal
}

// field returns the field of DoRequest.order that is set, or nil.
func (r request) field() protoreflect.FieldDescriptor {
	message := r.ProtoReflect()
	return message.WhichOneof(message.Descriptor().Oneofs().ByName("order"))
}

// name returns the name of the request's command, or "" if this release does not know it.
func (r request) name() string {
	if field := r.field(); field != nil {
		return string(field.Name())
	}
	return ""
}

// argument returns a string field of the request's command, or "" if that has none of the name.
func (r request) argument(name string) string {
	arguments := r.ProtoReflect().Get(r.field()).Message()
	if field := arguments.Descriptor().Fields().ByName(protoreflect.Name(name)); field != nil {
		return arguments.Get(field).String()
	}
	return ""
}

// copiesDisks reports whether the command may run for hours, during which its caller sends it again every progressInterval.
func (r request) copiesDisks() bool {
	switch r.GetOrder().(type) {
	case *v1.DoRequest_TakeSnapshot, *v1.DoRequest_RevertSnapshot, *v1.DoRequest_CloneVm, *v1.DoRequest_StoreBackup, *v1.DoRequest_RestoreBackup:
		return true
	}
	return r.GetCreateVm().GetExport() != nil
}

// isInspectedOnce reports whether the command's inspection is too expensive to repeat each time that its caller sends it again.
func (r request) isInspectedOnce() bool {
	switch r.GetOrder().(type) {
	case *v1.DoRequest_Update, *v1.DoRequest_RebootMember, *v1.DoRequest_UseDisks, *v1.DoRequest_AddBridge, *v1.DoRequest_AddLink,
		*v1.DoRequest_AddSshKey, *v1.DoRequest_Qualify, *v1.DoRequest_SetDestination:
		return true
	}
	return r.copiesDisks()
}

// patience returns how long the command may wait for what it needs.
func (r request) patience() time.Duration {
	command := model.Command{Within: min(time.Duration(r.WithinSeconds)*time.Second, time.Hour)}
	return command.Patience()
}

// A planner turns a request into a plan. It runs in the loop, and changes nothing. Its error is the answer: see answerError.
type planner func(request) (*plan, error)

// An inspector gathers what a command's planner cannot find out in the loop, and returns the planner. It runs outside the loop.
type inspector func(context.Context, request) (planner, error)

// command is a row of the table of commands. Its functions run in the loop, unless they say otherwise.
type command struct {
	// role is the least that the caller needs. A request for which adminIf is true needs an administrator.
	role    api.Role
	adminIf func(request) bool

	// These are for a caller who lacks the role. line is the command as it is typed, which the refusal suggests with sudo.
	// obstacle returns a refusal that an administrator would get too, and that is then given instead. reduced replaces the refusal
	// by the part of the command that the caller may run, outside the loop.
	line     func(request) string
	obstacle func(request) error
	reduced  func(context.Context, request) (*v1.DoResponse, error)

	// forward returns the name of the host that has to run the command, or "" for this member; nil: any member can.
	forward func(request) string
	// locate takes the place of forward if other hosts have to be asked. It runs outside the loop, and may refuse.
	locate func(context.Context, request) (string, error)

	// A command has either a planner, or an inspector that returns one.
	plan    planner
	inspect inspector

	// form returns the row in the table of package activity, if a request has another one than that of the command's name, or "".
	form func(request) activity.Command

	// confirm refuses a plan that the caller has not confirmed; nil: there is no need to.
	confirm func(request, *plan) error
	// impact tells a dry run what guests and their clients would notice; nil: the plan or its consequence says that.
	impact func(request, *plan) string
}

func (c command) forwards() bool { return c.forward != nil || c.locate != nil }

// unknownCommand is the row for a request without a command that this release knows.
var unknownCommand = command{role: api.Operator, plan: func(request) (*plan, error) {
	const text = "This daemon does not know that command. It may be older than the program that sent it."
	return nil, refuse(model.CodeInvalid, text, "holdfast version")
}}

func (m *runner) commandOf(r request) command {
	if field := r.field(); field != nil {
		return m.commands[string(field.Name())]
	}
	return unknownCommand
}

const noImpact = "VMs and their clients notice nothing."

// says returns an impact that is always the same text. {vm} stands for the name of the VM.
func says(text string) func(request, *plan) string {
	return func(_ request, p *plan) string { return strings.ReplaceAll(text, "{vm}", p.vm) }
}

// typed returns a command line in which a word such as {vm} stands for that argument of the request.
func typed(line string) func(request) string {
	return func(r request) string {
		words := strings.Fields(line)
		for i, word := range words {
			if strings.HasPrefix(word, "{") {
				words[i] = r.argument(strings.Trim(word, "{}"))
			}
		}
		return api.Command(words...)
	}
}

// ofKnownVM returns an inspector that refuses an unknown VM before anything is read or measured for it.
func (m *core) ofKnownVM(inspect inspector) inspector {
	return func(ctx context.Context, r request) (planner, error) {
		var unknown error
		if err := m.node.Do(func() { _, unknown = m.planForVM(0, "", r.argument("vm")) }); err != nil {
			return nil, err
		}
		if unknown != nil {
			return failing(unknown), nil
		}
		return inspect(ctx, r)
	}
}

// failing returns a planner for a command that its inspection has refused. The refusal waits for the planner's turn, because a
// command that is sent again must get the answer of its first run.
func failing(err error) planner { return func(request) (*plan, error) { return nil, err } }

const (
	// maxWait is how long a call is kept open while there is nothing to report.
	maxWait = 50 * time.Second
	// answerDelay is how much longer than a command's patience its answer may take.
	answerDelay = 5 * time.Second
	// progressInterval is how often a caller is told how far a move is.
	progressInterval = 2 * time.Second
)

// do runs a command on this member.
func (m *runner) do(ctx context.Context, r request) (*v1.DoResponse, error) {
	return m.dispatch(ctx, r, false)
}

// dispatch checks the caller's role before anything is read, opened or asked on its behalf, and runs the command.
func (m *runner) dispatch(ctx context.Context, r request, mayForward bool) (*v1.DoResponse, error) {
	c := m.commandOf(r)
	allowed, err := inLoop(m.node, func() bool { return c.allows(r) })
	switch {
	case err != nil:
		return nil, err
	case !allowed && c.reduced != nil:
		return c.reduced(ctx, r)
	case !allowed:
		return m.execute(ctx, r, command{plan: m.deny})
	case mayForward && c.forwards():
		return m.doOnHost(ctx, r, c)
	}
	return m.execute(ctx, r, c)
}

// inspectAndStart returns the operation of a command.
func (m *runner) inspectAndStart(ctx context.Context, r request, c command) (op *operation, err error) {
	var asked activity.Request
	err = m.node.Do(func() {
		op, asked = m.operationOf(r), m.activityOf(r)
		m.expectRetry(r)
	})
	if err != nil || op != nil && r.isInspectedOnce() {
		return op, err
	}
	planner := c.plan
	if c.inspect != nil {
		if planner, err = c.inspect(ctx, r); err != nil {
			return nil, err
		}
	}
	if op == nil {
		m.cfg.Activity.Refresh(ctx, asked)
	}
	return inLoop(m.node, func() *operation { return m.start(r, planner) })
}

// execute inspects and plans a command that is authorized, and waits a while for its operation.
func (m *runner) execute(ctx context.Context, r request, c command) (*v1.DoResponse, error) {
	op, err := m.inspectAndStart(ctx, r, c)
	if err != nil {
		return nil, err
	}
	ctx, cancel := m.whileRunning(ctx)
	defer cancel()
	if r.NoWait {
		return op.awaitBegin(ctx)
	}
	for late := time.After(min(r.patience()+answerDelay, maxWait)); ; {
		select {
		case <-op.done:
			return op.answer, nil
		case <-time.After(progressInterval):
			if overdue, _ := inLoop(m.node, func() *v1.DoResponse { return m.overdueAnswer(op) }); overdue != nil {
				return overdue, nil
			}
			local, _ := inLoop(m.node, op.runProgress) // if the daemon ends, so does ctx
			if text := cmp.Or(local, m.moveProgress(ctx, r)); text != "" {
				return op.label(accepted(text)), nil
			}
		case <-late:
			return inLoop(m.node, func() *v1.DoResponse { return op.label(m.pending(r)) })
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// pending is the answer while an operation has none yet.
func (m *runner) pending(r request) *v1.DoResponse {
	n := m.node
	c := n.Pool().VM(n.FindVM(r.GetStart().GetVm()))
	answer := accepted(cmp.Or(m.cfg.Status.DescribeCheck(&c), "Accepted, and still in progress."))
	if !n.Decides() {
		answer.Code = codeName(model.CodeNoQuorum)
		answer.Text = n.SelfName() + " has no quorum, so the operation is pending. It may still be carried out when quorum returns."
	}
	return answer
}

func accepted(text string) *v1.DoResponse {
	return &v1.DoResponse{State: v1.DoResponse_ACCEPTED, Text: text, Next: "holdfast events"}
}
