package engine

import (
	"slices"

	"holdfast/engine/internal/lifecycle"
	"holdfast/engine/model"
	"holdfast/engine/vm"
)

// operation is what every stage knows about a command that has no answer yet. Package lifecycle draws its states.
type operation struct {
	lifecycle.Timer
	caller  caller
	retryAt model.Time // when its next step is due
}

// caller identifies who gets the answer to a command.
type caller struct {
	id       uint64       // model.Command.ID; with 0, only a refusal is reported
	vm       model.VMID   // the subject of the command, which the answer repeats
	node     model.NodeID // likewise
	remote   *receipt     // set if another member forwarded the command
	internal bool         // the node issued the command itself, and needs no answer
}

// obstacle is why a command is not carried out, or not yet.
type obstacle = vm.Obstacle

// none is the absence of an obstacle. As an outcome, it means success.
var none obstacle

// operations are the commands that a node is working on, by stage. They end with its incarnation.
type operations struct {
	forwarded   queue[*forwardedCommand]
	logCommands queue[*logCommand]
	overrides   queue[*pendingOverride]
	receipts    []*receipt

	lastForwarded, lastProposed uint64 // sequence numbers within this incarnation
}

// newOperation returns an operation whose first step is due now.
func (n *Node) newOperation(from caller, deadline model.Time) operation {
	return operation{Timer: lifecycle.Timer{Accepted: n.now, Deadline: deadline}, caller: from, retryAt: n.now}
}

// advanceOperations takes all steps that are due. Overrides go first, because they restore the quorum that the others wait for.
func (n *Node) advanceOperations() {
	n.overrides.advance(n, n.stepOverride)
	n.advanceLogCommands()
	n.forwarded.advance(n, n.stepForwarded)
}

// operationsDueAt returns when advanceOperations has something to do.
func (n *Node) operationsDueAt() model.Time {
	return min(n.overrides.dueAt(), n.logCommands.dueAt(), n.forwarded.dueAt())
}

// answer gives a caller the final outcome of its command. Every command ends here, exactly once.
func (n *Node) answer(to caller, outcome obstacle) {
	switch {
	case to.internal:
	case to.remote != nil:
		to.remote.answered, to.remote.outcome = true, outcome
		n.sendAnswer(to.remote)
	case outcome != none:
		n.notifyCaller(to, model.NoticeRefused, outcome)
	case to.id != 0:
		n.notifyCaller(to, model.NoticeDone, none)
	}
}

func (n *Node) notifyCaller(to caller, kind model.NoticeKind, reason obstacle) {
	notice := n.out.Notify(kind, to.vm, to.node)
	notice.Command, notice.Code, notice.Detail = to.id, reason.Code, reason.Why
}

// queue holds the commands of one stage, in the order of their arrival. T points to a struct that embeds operation.
type queue[T interface{ base() *operation }] []T

func (op *operation) base() *operation { return op }

// stepFunc takes the next step of a command. With Waiting it returns what is in the way, and with Finished the outcome.
type stepFunc[T any] func(T) (lifecycle.State, obstacle)

// advance takes a step of each command that is due.
func (q *queue[T]) advance(n *Node, step stepFunc[T]) {
	for _, command := range slices.Clone(*q) { // a step may remove its command
		if n.now >= command.base().retryAt {
			q.advanceOne(n, command, step)
		}
	}
}

// advanceOne takes a step of a command, and ends it if it has finished or waited too long.
func (q *queue[T]) advanceOne(n *Node, command T, step stepFunc[T]) {
	op := command.base()
	op.retryAt = n.now.Add(n.cfg.Timing.ProposeEvery) // unless the step chooses another time
	state, reason := step(command)
	if state == lifecycle.HandedOver {
		q.remove(command)
	} else if op.Ends(state, n.now) {
		q.finish(n, command, reason)
	}
}

// finish answers a command and removes it, so that it cannot get a second answer.
func (q *queue[T]) finish(n *Node, command T, outcome obstacle) {
	q.remove(command)
	n.answer(command.base().caller, outcome)
}

func (q *queue[T]) remove(command T) {
	*q = slices.DeleteFunc(*q, func(other T) bool { return other.base() == command.base() })
}

// dueAt returns when the next step of any command is due.
func (q *queue[T]) dueAt() model.Time {
	at := model.Never
	for _, command := range *q {
		at = min(at, command.base().retryAt)
	}
	return at
}

// find returns the first element that matches, or nil.
func find[T any](list []*T, matches func(*T) bool) *T {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return list[i]
	}
	return nil
}
