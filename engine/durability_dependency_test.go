package engine_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestOnlyThoseWaitWhomADecisionIsAbout: a VM relies on the record of what was decided about it, and on no other.
func TestOnlyThoseWaitWhomADecisionIsAbout(t *testing.T) {
	r := protectedPool(t, nil)
	r.step(1, &model.Event{Kind: model.EventOperator, Command: model.Command{
		Kind: model.CommandCreate, VM: 2, Level: model.LevelHA, Node: 1, Homes: model.Nodes(1, 2),
	}})
	r.run(3 * time.Second)
	moved := func(o model.Command) (vms []model.VMID) {
		node := r.members[1].node
		before := []uint64{node.DependsOn(1), node.DependsOn(2)}
		applied := node.Pool().Applied()
		r.submit(1, o)
		r.run(time.Second)
		require.Greater(t, node.Pool().Applied(), applied, "%v was not decided", o.Kind)
		for i, number := range before {
			if vm := model.VMID(i + 1); node.DependsOn(vm) != number {
				vms = append(vms, vm)
			}
		}
		return vms
	}
	never := model.Repair{Mode: model.RepairNever}
	require.Empty(t, moved(model.Command{Kind: model.CommandRepair, Node: 2, Component: model.ComponentHost, Repair: never}))
	require.Empty(t, moved(model.Command{Kind: model.CommandPolicy, Node: 2, Policy: model.Policy{Kind: model.PolicyHost, Memory: 4096}}))
	require.Equal(t, []model.VMID{2}, moved(model.Command{Kind: model.CommandRepair, VM: 2, Component: model.ComponentVM, Repair: never}))
	require.Equal(t, []model.VMID{1}, moved(model.Command{Kind: model.CommandPolicy, VM: 1, Policy: model.Policy{Kind: model.PolicyVM, Memory: 512}}))

	r.kill(2, true)
	r.kill(3, true)
	r.run(2 * time.Second)
	require.Equal(t, []model.VMID{1, 2}, moved(model.Command{Kind: model.CommandDeclareDead, Node: 2}))
}
