package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// movablePool returns haPool's pool, whose guest can move live to hosts.
func movablePool(t *testing.T, hosts model.NodeSet) *runner {
	r := haPool(t)
	r.step(1, &model.Event{Kind: model.EventMovable, VM: 1, Hosts: hosts})
	r.trace = nil
	return r
}

func migrate(r *runner, at model.NodeID, how model.Move) {
	r.step(at, &model.Event{Kind: model.EventOperator, Command: model.Command{Kind: model.CommandMigrate, ID: 1, VM: 1, Move: how}})
}

// TestMoveWaitsForShutdownTime: a guest that ignores the request runs until its time is over, and the command is answered only then.
func TestMoveWaitsForShutdownTime(t *testing.T) {
	r := movablePool(t, 0)
	migrate(r, 3, model.MoveDefault)
	r.until(model.EffectShutdown)
	r.queue = slices.DeleteFunc(r.queue, func(q due) bool { return q.ev.Kind == model.EventDied })
	r.step(1, &model.Event{Kind: model.EventShutdownTime, VM: 1, Count: 30})
	r.run(29 * time.Second)
	require.Equal(t, model.MoveShutdown, r.members[1].node.Moving(1))
	require.Zero(t, traced(r, "destroy")+traced(r, "notify refused")+traced(r, "notify done"))
	r.run(3 * time.Second)
	require.True(t, r.members[2].node.Runs(1))
	require.Equal(t, 1, traced(r, "notify done"))
}

// TestFailedLiveMovesAreRepeated: an evacuation never falls back to a shutdown, and waits longer after each failure.
func TestFailedLiveMovesAreRepeated(t *testing.T) {
	r := movablePool(t, model.Nodes(2))
	r.step(3, &model.Event{Kind: model.EventOperator, Command: model.Command{Kind: model.CommandMaintain, Node: 1}})
	r.all = true
	var began []model.Time
	for range 4 {
		for r.members[1].node.Moving(1) == 0 {
			r.run(precopyDelay / 2)
		}
		began = append(began, r.now)
		for i := range r.queue {
			if ev := &r.queue[i].ev; ev.Kind == model.EventPrecopied {
				ev.Flags = model.FlagError
			}
		}
		r.run(2 * precopyDelay)
	}
	require.Greater(t, began[3]-began[2], 3*(began[1]-began[0]))
	require.Equal(t, 4, traced(r, "notify refused"))
	require.Zero(t, traced(r, "vm=1 shutdown")+traced(r, "notify exposed"))
	r.run(10 * time.Second)
	require.Equal(t, 1, traced(r, "notify promoted"))
	require.Equal(t, model.LevelHA, r.members[2].node.Pool().VM(1).Level)
}

// TestLiveOrderNeverBecomesShutdown: the guest loses its ability to move live while its memory is copied.
func TestLiveOrderNeverBecomesShutdown(t *testing.T) {
	r := movablePool(t, model.Nodes(2))
	migrate(r, 1, model.MoveDefault)
	require.Equal(t, model.MoveLive, r.members[1].node.Moving(1))
	r.step(1, &model.Event{Kind: model.EventMovable, VM: 1})
	r.run(10 * time.Second)
	require.Zero(t, traced(r, "vm=1 shutdown"))
	require.Equal(t, 1, traced(r, "notify refused"))
	require.True(t, r.members[1].node.Runs(1))
}

// addMovable adds a VM like that of movablePool.
func addMovable(r *runner, vm model.VMID, hosts model.NodeSet) {
	r.submit(1, model.Command{Kind: model.CommandCreate, VM: vm, Level: model.LevelHA, Node: 1, Homes: model.Nodes(1, 2)})
	r.run(3 * time.Second)
	r.step(1, &model.Event{Kind: model.EventMovable, VM: vm, Hosts: hosts})
}

func TestEvacuationCopiesTwoGuestsAtATime(t *testing.T) {
	r := movablePool(t, model.Nodes(2))
	for vm := model.VMID(2); vm <= 5; vm++ {
		addMovable(r, vm, model.Nodes(2))
	}
	r.submit(3, model.Command{Kind: model.CommandMaintain, Node: 1})
	r.until(model.EffectPrecopy)
	require.Equal(t, 2, traced(r, "notify migrating"))
	r.run(10 * time.Second)
	require.Equal(t, 5, traced(r, "notify promoted"))
}

// TestRuleMovesOnlyLive: of two VMs that are to be apart, the one that can migrate live does. Neither is shut down for the rule.
func TestRuleMovesOnlyLive(t *testing.T) {
	r := movablePool(t, 0)
	addMovable(r, 2, model.Nodes(2))
	r.submit(1, model.Command{Kind: model.CommandPolicy, Policy: model.Policy{Kind: model.PolicyGroup, Group: 1, Apart: model.ApartPrimaries}})
	for vm := model.VMID(1); vm <= 2; vm++ {
		r.submit(1, model.Command{Kind: model.CommandPolicy, VM: vm, Policy: model.Policy{Kind: model.PolicyMember, Group: 1, Member: true}})
	}
	for end := r.now.Add(time.Minute); r.members[1].node.Moving(2) == 0; r.run(precopyDelay / 2) {
		require.Less(t, r.now, end)
	}
	r.step(1, &model.Event{Kind: model.EventMovable, VM: 2})
	r.run(time.Minute)
	require.True(t, r.members[1].node.Runs(2))

	r.step(1, &model.Event{Kind: model.EventMovable, VM: 2, Hosts: model.Nodes(2)})
	r.run(time.Minute)
	require.True(t, r.members[1].node.Runs(1))
	require.True(t, r.members[2].node.Runs(2))
	require.Zero(t, traced(r, "shutdown"))
}
