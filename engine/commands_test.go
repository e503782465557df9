package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// bump has somebody else move the generation of VM 7.
func bump(t *testing.T, n *Node) {
	before := n.pool.VM(7).Gen
	decide(n, pool.Change{Kind: pool.KindBump, VM: 7, By: 1, Incarnation: 9, Expect: before})
	require.Greater(t, n.pool.VM(7).Gen, before)
}

// TestCodes: whatever is wrong with a command is said at once, with a code for scripts.
func TestCodes(t *testing.T) {
	for name, c := range map[string]struct {
		command model.Command
		code    model.Code
	}{
		"a VM that exists":      {model.Command{Kind: model.CommandCreate, VM: 7, Node: 1, Level: model.LevelHA, Homes: model.Nodes(1, 2)}, model.CodeExists},
		"who is no member":      {model.Command{Kind: model.CommandLeave, Node: 9}, model.CodeUnknownMember},
		"a move of nothing":     {model.Command{Kind: model.CommandMigrate, VM: 8}, model.CodeUnknownVM},
		"a level of nothing":    {model.Command{Kind: model.CommandLevel, VM: 8, Level: model.LevelHA}, model.CodeUnknownVM},
		"a move of what is off": {model.Command{Kind: model.CommandMigrate, VM: 7}, model.CodeNotHere},
		"a start of what is on": {model.Command{Kind: model.CommandForget, VM: 7}, model.CodeNotOff},
		"no recovery copy":      {model.Command{Kind: model.CommandFailOver, VM: 7}, model.CodeRecoveryCopy},
		"seen long ago":         {model.Command{Kind: model.CommandStop, VM: 7, Expect: 9}, model.CodeChanged},
		"a document too late":   {model.Command{Kind: model.CommandDocument, Revision: 3, Data: "text"}, model.CodeChanged},
		"too large a document":  {model.Command{Kind: model.CommandDocument, Data: string(make([]byte, model.MaxDocument+1))}, model.CodeInvalid},
		"a host in maintenance": {model.Command{Kind: model.CommandCreate, VM: 9, Node: 3, Level: model.LevelHA}, model.CodeUnavailable},
		"nothing known":         {model.Command{Kind: 99}, model.CodeInvalid},
	} {
		t.Run(name, func(t *testing.T) {
			n := leading(t)
			protect(n, model.LevelHA)
			decide(n, pool.Change{Kind: pool.KindMaintain, By: 2, Node: 3})
			c.command.ID = 4
			n.handleCommand(&c.command)
			n.drain()
			require.Equal(t, map[uint64]model.Code{4: c.code}, answers(n))
			require.Len(t, said(n), 1)
			require.Empty(t, n.logCommands)
		})
	}
	for c := model.CodeNone; c < model.NumCodes; c++ {
		require.NotEqual(t, "unknown", c.String(), "code %d has no word", c)
	}
}

// TestTwoCreations: of two creations of a VM one is carried out, and whoever gave the other is told so.
func TestTwoCreations(t *testing.T) {
	for name, homes := range map[string]model.NodeSet{"with homes": model.Nodes(1, 2), "homes are chosen": 0} {
		t.Run(name, func(t *testing.T) {
			n := leading(t)
			n.peers[2].incarnation, n.peers[3].incarnation = 1, 1
			for id := range uint64(2) {
				n.handleCommand(&model.Command{Kind: model.CommandCreate, VM: 7, Node: 1, Level: model.LevelHA, Homes: homes, ID: id + 1})
			}
			settle(t, n)
			require.Equal(t, map[uint64]model.Code{1: 0, 2: model.CodeExists}, answers(n))
		})
	}
}

// TestTimeIsOver: without a majority a command is refused when its time is over, and is not carried out later. One that the log was asked
// for is withdrawn, or, if the log was faster, carried out; either way people are told.
func TestTimeIsOver(t *testing.T) {
	n := leading(t)
	alone := n.log
	n.log = testNode(t, 1).log // one that hears nobody
	n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 2, ID: 1})
	n.now = n.now.Add(model.CommandPatience - time.Millisecond)
	n.advanceOperations()
	require.Empty(t, answers(n))
	n.now = n.now.Add(time.Second)
	n.advanceOperations()
	require.Equal(t, map[uint64]model.Code{1: model.CodeNoQuorum}, answers(n))
	require.Empty(t, n.logCommands)

	for _, faster := range []bool{false, true} {
		n.log = alone
		n.out.Reset()
		n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 3, ID: 2, Within: time.Second})
		sent := n.logCommands[0].proposal
		require.NotZero(t, sent.Kind)
		if !faster {
			// The leader that was asked is gone with it.
			n.log = testNode(t, 1).log
			n.now = n.now.Add(2 * time.Second)
			n.advanceOperations()
			require.True(t, noticed(n, model.NoticeWaits))
			require.Empty(t, answers(n))
			withdraw := sent.Void()
			n.apply(n.pool.Applied()+1, withdraw.Encode())
			require.Equal(t, map[uint64]model.Code{2: model.CodeNoQuorum}, answers(n))
			n.apply(n.pool.Applied()+1, sent.Encode())
			require.Empty(t, n.pool.Members().Maintenance, "it comes late")
			n = leading(t)
			alone = n.log
			continue
		}
		n.drain()
		require.Equal(t, map[uint64]model.Code{2: 0}, answers(n))
	}
}

// TestForcedStartOvertaken: people who answered for a start are told if it never happens.
func TestForcedStartOvertaken(t *testing.T) {
	for name, c := range map[string]struct {
		before func(t *testing.T, n *Node)
		code   model.Code
	}{
		"carried out":         {func(*testing.T, *Node) {}, model.CodeNone},
		"somebody was faster": {bump, model.CodeChanged},
	} {
		t.Run(name, func(t *testing.T) {
			n := leading(t)
			protect(n, model.LevelHA)
			log := n.log
			n.log = testNode(t, 1).log
			n.handleCommand(&model.Command{Kind: model.CommandForceStart, VM: 7, Node: 1, ID: 1})
			require.True(t, noticed(n, model.NoticeOverride))
			n.log = log
			c.before(t, n)
			settle(t, n)
			require.Equal(t, map[uint64]model.Code{1: c.code}, answers(n))
		})
	}
}

// TestOrderGoesOn: what was asked for in a generation that somebody else has moved is asked for again.
func TestOrderGoesOn(t *testing.T) {
	n := leading(t)
	protect(n, model.LevelHA)
	n.handleCommand(&model.Command{Kind: model.CommandStop, VM: 7, ID: 1})
	n.logCommands[0].proposal.Expect-- // as if the generation had moved
	before := n.logCommands[0].proposal
	n.resolveFromEntry(&before, pool.ErrStale)
	require.Len(t, n.logCommands, 1)
	settle(t, n)
	require.True(t, n.pool.VM(7).Off)
	require.Equal(t, map[uint64]model.Code{1: 0}, answers(n))
}
