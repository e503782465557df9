package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// never states that a part is never put back.
func never(n *Node, part pool.Part) {
	rule := n.about(pool.KindRepair, part)
	rule.Repair.Mode = model.RepairNever
	rule.Incarnation = 0
	decide(n, rule)
}

// waitingFault returns the fault of a part, as a command that has not been proposed yet.
func waitingFault(n *Node, part pool.Part) *logCommand {
	return &logCommand{operation: n.newOperation(caller{internal: true}, model.Never), change: n.about(pool.KindFault, part)}
}

var (
	ownDisk = pool.Part{Component: model.ComponentDisk, Node: 1, VM: 7}
	ownVM   = pool.Part{Component: model.ComponentVM, VM: 7}
	port    = pool.Part{Component: model.ComponentNIC, Node: 2}
)

// TestLaterOrderStands: orders are decided in turn, whatever copies of them come late.
func TestLaterOrderStands(t *testing.T) {
	n := leading(t)
	n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 2, ID: 1})
	n.handleCommand(&model.Command{Kind: model.CommandResume, Node: 2, ID: 2})
	require.Len(t, n.logCommands, 2)
	first := n.logCommands[0].proposal
	require.True(t, n.logCommands[0].inFlight() && !n.logCommands[1].inFlight(), "one at a time")
	settle(t, n)
	decide(n, first)
	require.Empty(t, n.pool.Members().Maintenance)
	require.Equal(t, map[uint64]model.Code{1: 0, 2: 0}, answers(n), "the late copy has no answer of its own")
}

// TestLeaveThenJoin: who is told to leave and then to stay, stays.
func TestLeaveThenJoin(t *testing.T) {
	n := leading(t)
	decide(n, pool.Change{Kind: pool.KindCreate, VM: 7, By: 1, Node: 1, Level: model.LevelHA, Homes: model.Nodes(1, 3)}) // so that it takes time
	n.handleCommand(&model.Command{Kind: model.CommandLeave, Node: 3})
	n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 2})
	n.handleCommand(&model.Command{Kind: model.CommandJoin, Node: 3})
	settle(t, n)
	require.Empty(t, said(n))
	require.Equal(t, model.Nodes(1, 2, 3), n.pool.Members().Staying())
}

// TestOrderInSnapshot: a command that a snapshot has decided has its answer as well, unless others have ordered something else since.
func TestOrderInSnapshot(t *testing.T) {
	resume := pool.Change{Kind: pool.KindMaintain, By: 2, Node: 2, Override: true}
	for name, c := range map[string]struct {
		since []pool.Change
		code  model.Code
	}{
		"as ordered": {nil, model.CodeNone},
		"taken back": {[]pool.Change{resume}, model.CodeOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			n := leading(t)
			before := n.pool.Snapshot()
			proceed(n)
			n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 2, ID: 1})
			learn(t, n, before, append([]pool.Change{n.logCommands[0].proposal}, c.since...)...)
			require.Empty(t, n.logCommands)
			require.Equal(t, map[uint64]model.Code{1: c.code}, answers(n))
			n.logBusy = true
			n.drain() // what was asked for comes after all
			require.Equal(t, len(c.since) == 0, n.pool.Members().Maintenance.Has(2))
		})
	}
}

// TestOrderOfEarlierLife: it is void once one of this incarnation is decided, whatever its number is.
func TestOrderOfEarlierLife(t *testing.T) {
	n := leading(t)
	n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 2})
	settle(t, n)
	decide(n, pool.Change{Kind: pool.KindMaintain, By: 1, Incarnation: 4, Node: 2, Override: true, Expect: 6})
	require.Equal(t, model.Nodes(2), n.pool.Members().Maintenance)
}

// TestClearAndFault: what an operator clears and what is never put back are decided in the order in which the member was told of them.
func TestClearAndFault(t *testing.T) {
	for _, before := range []bool{false, true} {
		for _, troubled := range []bool{false, true} {
			n := leading(t)
			never(n, ownVM)
			if troubled {
				decide(n, pool.Change{Kind: pool.KindFault, By: 2, Component: port.Component, Node: port.Node})
			}
			if before {
				n.handleCommand(&model.Command{Kind: model.CommandClear})
			}
			n.fault(ownVM)
			if !before {
				n.handleCommand(&model.Command{Kind: model.CommandClear})
			}
			settle(t, n)
			require.Equal(t, before, n.pool.Retired(ownVM))
		}
	}
}

// TestFaultAfterClear: what fails again after an operator has cleared it is out of service. That holds also if all three wait for
// the log, and whatever copies come late.
func TestFaultAfterClear(t *testing.T) {
	n := leading(t)
	never(n, ownVM)
	n.fault(ownVM)
	first := n.logCommands[0].proposal
	n.handleCommand(&model.Command{Kind: model.CommandClear})
	n.fault(ownVM)
	n.fault(ownVM)
	require.Len(t, n.logCommands, 3)
	decide(n, first)
	require.Len(t, n.logCommands, 2)
	settle(t, n)
	require.True(t, n.pool.Retired(ownVM))
	require.EqualValues(t, 1, n.pool.Health(ownVM).Faults)
}

// TestHeardAgain: an isolated leader does not take a host out of service that it hears again.
func TestHeardAgain(t *testing.T) {
	n := leading(t)
	never(n, hostPart(2))
	n.fault(ownDisk)
	n.logCommands = append(n.logCommands, waitingFault(n, hostPart(2))) // it waits
	n.heardAgain(3)
	require.True(t, n.outOfService(hostPart(2)))
	n.heardAgain(2)
	require.False(t, n.outOfService(hostPart(2)))
	settle(t, n)
	require.False(t, n.pool.Retired(hostPart(2)))
}

// TestOrdersOfOneThatLeft: a host's own order to leave is carried out, and nothing else that it was told before, or is told now.
func TestOrdersOfOneThatLeft(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		n := leading(t)
		before := n.pool.Snapshot()
		proceed(n)
		n.handleCommand(&model.Command{Kind: model.CommandLeave, Node: 1, ID: 1})
		n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 2, ID: 2})
		n.handleCommand(&model.Command{Kind: model.CommandCreate, VM: 7, Node: 2, Level: model.LevelHA, Homes: model.Nodes(2, 3), ID: 3})
		if snapshot {
			learn(t, n, before, n.logCommands[0].proposal)
		} else {
			n.drain()
		}
		require.False(t, n.member())
		require.Empty(t, n.logCommands)
		require.Equal(t, snapshot, answers(n)[1] != model.CodeNone, "it has left, and does not know by whose order")
		require.Equal(t, model.CodeNoMember, answers(n)[2])
		require.Equal(t, model.CodeNoMember, answers(n)[3])

		n.handleCommand(&model.Command{Kind: model.CommandJoin, Node: 3, ID: 4})
		settle(t, n)
		require.Equal(t, model.CodeNoMember, answers(n)[4])
		require.Zero(t, n.pool.VM(7).Gen)
	}
}

// TestFaultAfterSnapshot: a fault is counted although the one before it, which a snapshot has decided, was asked for.
func TestFaultAfterSnapshot(t *testing.T) {
	n := leading(t)
	never(n, ownDisk)
	before := n.pool.Snapshot()
	proceed(n)
	n.fault(ownDisk)
	learn(t, n, before, n.logCommands[0].proposal, pool.Change{Kind: pool.KindClear, By: 2})
	n.fault(ownDisk)
	settle(t, n)
	require.True(t, n.pool.Retired(ownDisk))
}

// TestOrderGivenTwice: people who say twice who is to join, or what to maintain, are told that it is done.
func TestOrderGivenTwice(t *testing.T) {
	for _, command := range []model.Command{
		{Kind: model.CommandJoin, Node: 4}, {Kind: model.CommandJoin, Node: 4, Witness: true}, {Kind: model.CommandMaintain, Node: 3}, {Kind: model.CommandClear},
		{Kind: model.CommandDocument, Data: "text"}, {Kind: model.CommandPolicy, Node: 2, Policy: model.Policy{Kind: model.PolicyHost, Site: 2}},
	} {
		n := leading(t)
		for id := range uint64(2) {
			command.ID = id + 1
			n.handleCommand(&command)
		}
		settle(t, n)
		require.Equal(t, map[uint64]model.Code{1: 0, 2: 0}, answers(n))
	}
}

// TestCreationWaitsForOrders: homes are chosen when what was ordered before is decided.
func TestCreationWaitsForOrders(t *testing.T) {
	n := leading(t)
	n.handleCommand(&model.Command{Kind: model.CommandMaintain, Node: 2})
	n.handleCommand(&model.Command{Kind: model.CommandCreate, VM: 7, Node: 1, Level: model.LevelHA, Homes: model.Nodes(1, 2), ID: 1})
	settle(t, n)
	require.Zero(t, n.pool.VM(7).Gen, "the other home is in maintenance")
	require.Equal(t, model.CodeUnavailable, answers(n)[1])
}

// TestClearedByOthers: another member had taken something out of service, and an operator cleared it. It is not taken out again
// because this member was about to ask for it as well.
func TestClearedByOthers(t *testing.T) {
	n := leading(t)
	never(n, ownVM)
	n.logCommands = append(n.logCommands, waitingFault(n, ownVM))
	decide(n, pool.Change{Kind: pool.KindFault, By: 2, Incarnation: 9, Component: model.ComponentVM, VM: 7, Expect: 1})
	require.True(t, n.pool.Retired(ownVM))
	decide(n, pool.Change{Kind: pool.KindClear, By: 2, Incarnation: 9, Expect: 2})
	settle(t, n)
	require.False(t, n.pool.Retired(ownVM))
}

// TestFaultWhileLogBeginsAnew: a fault is not forgotten while this node knows nothing of the pool's state, nor of its rule.
func TestFaultWhileLogBeginsAnew(t *testing.T) {
	n := leading(t)
	never(n, ownDisk)
	state := n.pool.Snapshot()
	n.logCommands = append(n.logCommands, waitingFault(n, ownDisk))
	n.restore(nil)
	n.now = n.now.Add(time.Minute)
	n.peers[1].id = 0
	require.True(t, n.outOfService(ownDisk))
	n.restore(state)
	settle(t, n)
	require.True(t, n.pool.Retired(ownDisk))
}

// TestClearInSnapshot: a component is not taken out of service for faults that were cleared, also if this member had it from a snapshot.
func TestClearInSnapshot(t *testing.T) {
	n := leading(t)
	n.now = n.graceUntil
	fault := pool.Change{Kind: pool.KindFault, By: 2, Component: port.Component, Node: port.Node}
	for range strikes - 1 {
		n.now++
		decide(n, fault)
	}
	before := n.pool.Snapshot()
	proceed(n)
	learn(t, n, before, pool.Change{Kind: pool.KindClear, By: 2})
	n.now++
	decide(n, fault)
	require.Equal(t, strikes, n.trouble(port).n)
	require.EqualValues(t, 1, n.pool.Health(port).Faults)
	require.False(t, n.tooOften(n.trouble(port)))
}

// TestNeverPutBack: a member asks the log to count the fault of a part that is never put back, until that is decided.
// It takes the part out of service once. A copy that was on its way does not take it out again after an operator
// cleared it.
func TestNeverPutBack(t *testing.T) {
	n := leading(t)
	never(n, ownDisk)
	require.True(t, n.fault(ownDisk))
	require.True(t, n.outOfService(ownDisk))
	fault := n.logCommands[0].proposal
	settle(t, n)
	require.True(t, n.pool.Retired(ownDisk))
	require.True(t, noticed(n, model.NoticeRetired))
	decide(n, pool.Change{Kind: pool.KindClear, By: 2})
	decide(n, fault)
	require.False(t, n.outOfService(ownDisk))

	n.logCommands = append(n.logCommands, waitingFault(n, ownDisk))
	decide(n, pool.Change{Kind: pool.KindRepair, By: 2, Component: ownDisk.Component, Node: 1, VM: 7, Repair: model.Repair{Mode: model.RepairAlways}})
	settle(t, n)
	require.False(t, n.outOfService(ownDisk), "the rule is another one now")
	require.EqualValues(t, 1, n.pool.Health(ownDisk).Faults)
}
