package manage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/faults/lex"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/operations"
)

// plan is what a command means: one command for the engine, the optional steps around it, and the words for the operator.
type plan struct {
	engineCommand model.Command
	// unconditional says that the request's Expect is only checked when it is planned, and that UntilBoot does not apply.
	unconditional bool
	// local says that there is nothing for the engine to do or to refuse: order only names the VM or member.
	local bool
	// worksOn is the host to which it gives work, if it must not be in maintenance for that.
	worksOn model.NodeID
	// phase is that in which its operation begins, and supersedes are the activities that it cancels first. The runner sets the latter.
	phase      activity.Phase
	supersedes []activity.Activity
	// anyHome says that an image of a VM that is off may be of any copy in sync, as a failover would use any.
	anyHome bool

	vm, member  string // what it is about: one of them, or neither
	command     string // as it is typed on the command line
	action      string // "move db to b"
	result      string // the answer when it is done
	consequence string // the answer to a dry run, if data is at stake
	impact      string // what guests and their clients will notice; empty: see command.impact
	warning     string // sentences that follow both answers, each after a space

	// confidential is a part of warning that may quote a guest's configuration. The caller gets it, but not the event, which viewers read.
	confidential string
	// removedDisks says where the data stays of disks whose removal has to be confirmed.
	removedDisks string
	// takenAlong are the VMs with a copy on a leaving host that the log cannot retain.
	takenAlong []model.VMID

	// These are for commands that change policies. setsLevelOf says which VMs are to get the level of their group; nil: none.
	policies    *v1.PolicyPlan
	setsLevelOf func(vm string) bool
	// snapshots are those that a deletion of all snapshots means.
	snapshots *v1.SnapshotIDs
	// revision is that of a machines.Job.
	revision string
	// identities are those of what the command names outside the pool's log.
	identities identities

	// record is nil until the operation starts, except for a backup, whose record begins with the transfer.
	record *operations.Record
	// progress says how far followUp is, if the status does not.
	progress string
	// percent is how far run is, and holds nil until that has said. The runner sets it, because planners copy plans.
	percent *atomic.Pointer[uint32]

	// begin comes first, and a caller that does not wait for the answer still waits for it. undo reverts it if the command is
	// refused, and must not step the engine. Both return at once, and call done in the loop.
	begin func(done func(error))
	undo  func(done func())
	// prepare comes before the command is submitted. It runs outside the loop, and may take long.
	prepare func(context.Context) error
	// renew points the order at the VM's current generation: after prepare, and whenever the engine finds it stale. It returns
	// false if the order no longer applies.
	renew func(*model.Command) bool
	// followUp comes after the command is done and before the answer. It runs outside the loop.
	followUp func(context.Context) error
	// run takes the place of the order and of followUp, for long work on this host. It runs outside the loop, and can be cancelled
	// until it calls record.Commit. Any error but an answerError means that the operation has failed.
	run func(context.Context) error
	// next, which run may set, returns the plan with which the operation continues.
	next func() (*plan, error)
	// explain words a refusal of the engine for this command. If it returns nil, core.explain does.
	explain func(code model.Code, why string) error
}

// setPercent may be called from any goroutine.
func (p *plan) setPercent(percent uint32) { p.percent.Store(&percent) }

// alsoPrepare adds a step to the end of prepare.
func (p *plan) alsoPrepare(step func(context.Context) error) {
	earlier := p.prepare
	p.prepare = func(ctx context.Context) error {
		if earlier != nil {
			if err := earlier(ctx); err != nil {
				return err
			}
		}
		return step(ctx)
	}
}

// precheck refuses a plan whose command the engine could not carry out right now.
func (m *core) precheck(p *plan) error {
	code, why := m.node.Judge(&p.engineCommand)
	// Judge takes this member for the proposer, but a change of level is proposed by the VM's host. That objection comes last.
	passedOn := p.engineCommand.Kind == model.CommandLevel && code == model.CodeNoMember && m.node.Pool().VM(p.engineCommand.VM).Primary != m.node.Self()
	if code != model.CodeNone && !passedOn {
		return m.explain(p, code, why)
	}
	return nil
}

func (p *plan) dryRunAnswer() *v1.DoResponse {
	answer := p.answer(v1.DoResponse_POSSIBLE, cmp.Or(p.consequence, "Would "+p.action+". Nothing was changed."))
	answer.Impact = p.impact
	return answer
}

func (p *plan) answer(state v1.DoResponse_State, text string) *v1.DoResponse {
	return &v1.DoResponse{
		State: state, Text: text + p.warning, Warning: strings.TrimSpace(p.warning), PolicyPlan: p.policies, Snapshots: p.snapshots,
		Revision: p.revision,
	}
}

// planForVM starts the plan of a command about a VM of the pool.
func (m *core) planForVM(kind model.CommandKind, command, name string) (*plan, error) {
	id := m.node.FindVM(name)
	if id == 0 {
		return nil, m.unknownVM(name, "holdfast status")
	}
	return &plan{engineCommand: model.Command{Kind: kind, VM: id}, vm: name, command: api.Command(command, name)}, nil
}

// planForCopy starts the plan of a command about the copy of a VM on a host.
func (m *core) planForCopy(kind model.CommandKind, command, vm, on string) (*plan, model.NodeID, error) {
	p, err := m.planForVM(kind, command, vm)
	if err != nil {
		return nil, model.NoNode, err
	}
	p.command = api.Command(command, vm, "--on", on)
	p.engineCommand.Node, err = m.findHost(on)
	return p, p.engineCommand.Node, err
}

// planForMember starts the plan of a command about a member.
func (m *core) planForMember(kind model.CommandKind, command, name string) (*plan, error) {
	id := m.node.FindMember(name)
	if id == model.NoNode {
		return nil, m.unknownMember("member "+name, name, m.node.Pool().Members().All())
	}
	return &plan{engineCommand: model.Command{Kind: kind, Node: id}, member: name, command: api.Command(command, name)}, nil
}

// findHost returns the host with a name.
func (m *core) findHost(name string) (model.NodeID, error) {
	id := m.node.FindMember(name)
	if hosts := m.node.Pool().Members().Hosts; !hosts.Has(id) {
		return model.NoNode, m.unknownMember(fmt.Sprintf("host %q", name), name, hosts)
	}
	return id, nil
}

func (m *core) unknownVM(name, next string) error {
	return refuse(model.CodeUnknownVM, m.describeUnknownVM(name), next)
}

func (m *core) describeUnknownVM(name string) string {
	text := fmt.Sprintf("The pool has no VM %s.%s", name, suggest(name, m.vmNames()))
	if !m.node.Decides() {
		text += fmt.Sprintf(" %s has no quorum, so it may not know of a new VM yet.", m.node.SelfName())
	}
	return text
}

// unknownMember refuses a name, and suggests only the members that could take its place.
func (m *core) unknownMember(what, name string, among model.NodeSet) error {
	names := m.node.MemberNames(among)
	return refuse(model.CodeUnknownMember, fmt.Sprintf("The pool has no %s.%s", what, suggest(name, names)), "holdfast status")
}

// suggest returns a sentence, after a space, with the name that was probably meant, or else with all of them.
func suggest(name string, names []string) string {
	if nearest := lex.Nearest(name, names); nearest != "" {
		return " Did you mean " + nearest + "?"
	}
	if len(names) == 0 {
		return ""
	}
	return " It has " + events.List(slices.Sorted(slices.Values(names))) + "."
}
