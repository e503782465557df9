package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// TestForwardedCommandEnds takes a migration that was sent to host 2 through each way out of the state InFlight.
func TestForwardedCommandEnds(t *testing.T) {
	const deadline = model.CommandPatience
	type outcomes = map[uint64]model.Code
	replies := func(outcome obstacle) func(*Node) {
		return func(n *Node) {
			n.receiveAnswer(&model.Message{From: 2, ID: 1, Seq: model.Seq(n.incarnation), Count: uint32(outcome.Code), Data: []byte(outcome.Why)})
		}
	}
	reportsProgress := func(n *Node) {
		n.receiveAnswer(&model.Message{From: 2, ID: 1, Seq: model.Seq(n.incarnation), Flags: model.FlagOn})
	}
	restarts := func(n *Node) { n.peers[2].incarnation++ }
	restartsAndFails := func(n *Node) {
		restarts(n)
		n.peers[2].suspected = true
	}
	isSilent := func(*Node) {}
	for name, c := range map[string]struct {
		after  time.Duration
		target func(*Node)
		want   outcomes // empty while the command continues
	}{
		"success at the deadline":    {deadline, replies(none), outcomes{1: model.CodeNone}},
		"refusal":                    {time.Second, replies(noQuorum), outcomes{1: model.CodeNoQuorum}},
		"wrong host in time":         {time.Second, replies(wrongHost), outcomes{}},
		"wrong host at the deadline": {deadline, replies(wrongHost), outcomes{1: model.CodeNotHere}},
		"silence until the deadline": {deadline, isSilent, outcomes{}},
		"lasting silence":            {deadline + answerGrace, isSilent, outcomes{1: model.CodeOutcomeUnknown}},
		"a long move":                {deadline + answerGrace, reportsProgress, outcomes{}},
		"restart and silence":        {deadline, restartsAndFails, outcomes{1: model.CodeOutcomeUnknown}},
		"restart in time":            {time.Second, restarts, outcomes{}},
		"restart at the deadline":    {deadline, restarts, outcomes{1: model.CodeOutcomeUnknown}},
	} {
		t.Run(name, func(t *testing.T) {
			n := leading(t)
			decide(n, pool.Change{Kind: pool.KindCreate, VM: 7, By: 2, Node: 2, Level: model.LevelHA, Homes: model.Nodes(2, 3)})
			n.peers[2].incarnation = 1
			n.handleCommand(&model.Command{Kind: model.CommandMigrate, VM: 7, ID: 1})
			require.EqualValues(t, 2, n.forwarded[0].target)

			n.now = n.now.Add(c.after)
			c.target(n)
			n.advanceOperations()
			require.Equal(t, c.want, answers(n))
			require.Len(t, n.forwarded, 1-len(c.want))
		})
	}
}

func TestForwardedMoveOutlastsAPauseOfItsHost(t *testing.T) {
	n := leading(t)
	n.cfg.Timing.SuspectAfter = 10 * time.Second
	decide(n, pool.Change{Kind: pool.KindCreate, VM: 7, By: 2, Node: 2, Level: model.LevelHA, Homes: model.Nodes(2, 3)})
	n.peers[2].incarnation = 1
	n.handleCommand(&model.Command{Kind: model.CommandMigrate, VM: 7, ID: 1})
	n.now = n.now.Add(model.CommandPatience)
	n.receiveAnswer(&model.Message{From: 2, ID: 1, Seq: model.Seq(n.incarnation), Flags: model.FlagOn})

	n.now = n.now.Add(9 * time.Second)
	n.advanceOperations()
	require.Empty(t, answers(n))

	n.now = n.now.Add(time.Second)
	n.advanceOperations()
	require.Equal(t, map[uint64]model.Code{1: model.CodeOutcomeUnknown}, answers(n))
}
