package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// leading returns host 1 of a pool of three, whose log it decides alone.
func leading(t *testing.T) *Node {
	n := testNodeOf(t, 1, model.Nodes(1))
	n.Step(0, &model.Event{Kind: model.EventStart, ID: 5})
	for range 100 {
		if n.log.Leading() {
			break
		}
		n.Step(n.wakeAt, &model.Event{Kind: model.EventWake})
	}
	require.True(t, n.decidable())
	decide(n, pool.Change{Kind: pool.KindJoin, By: 1, Node: 2})
	decide(n, pool.Change{Kind: pool.KindJoin, By: 1, Node: 3})
	n.out.Reset()
	return n
}

// decide has the log decide a command.
func decide(n *Node, change pool.Change) {
	_ = n.log.Propose(change.Encode()) // it leads
	n.logBusy = true
	n.drain()
}

// settle lets time pass, and has the log decide what the node asks for, until nothing is left to decide.
func settle(t *testing.T, n *Node) {
	for range 100 {
		if len(n.logCommands) == 0 {
			return
		}
		n.now = max(n.now, n.operationsDueAt())
		n.advanceOperations()
		n.drain()
	}
	require.Empty(t, n.logCommands)
}

// learn has the node learn by a snapshot what was decided after before was taken, when the log has gone on since.
func learn(t *testing.T, n *Node, before []byte, decided ...pool.Change) {
	state, err := pool.Restore(before)
	require.NoError(t, err)
	for _, change := range decided {
		require.NoError(t, state.Apply(state.Applied()+1, change).Refused)
	}
	require.LessOrEqual(t, state.Applied(), n.pool.Applied())
	n.restore(state.Snapshot())
}

// proceed lets the log go on without a change to anything.
func proceed(n *Node) {
	for range 10 {
		decide(n, pool.Change{Kind: pool.KindRenew, By: 1, Incarnation: 9})
	}
}

// answers returns what became of commands: their numbers, with the code of those that were refused.
func answers(n *Node) map[uint64]model.Code {
	got := map[uint64]model.Code{}
	for i := range n.out.List {
		e := &n.out.List[i]
		if k := e.Notice.Kind; e.Kind == model.EffectNotify && e.Notice.Command != 0 && (k == model.NoticeDone || k == model.NoticeRefused) {
			got[e.Notice.Command] = e.Notice.Code
		}
	}
	return got
}

// said returns what people were told of commands that are refused.
func said(n *Node) (reasons []string) {
	for i := range n.out.List {
		if e := &n.out.List[i]; e.Kind == model.EffectNotify && e.Notice.Kind == model.NoticeRefused {
			reasons = append(reasons, e.Notice.Detail)
		}
	}
	return reasons
}

// protect has VM 7 protected, with this node as its primary.
func protect(n *Node, level model.Level) {
	decide(n, pool.Change{Kind: pool.KindCreate, VM: 7, By: 2, Node: 1, Level: level, Homes: model.Nodes(1, 2)})
}
