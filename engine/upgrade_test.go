package engine_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/engine/model"
)

// haPool returns two hosts and a witness with a redundant ha VM on 1. The member old, if any, speaks protocol 6.
func haPool(t *testing.T, old model.NodeID) *runner {
	r := newRunner(t, 3, func(c *engine.Config) {
		if c.ID == old {
			c.Protocol = model.Protocol6
		}
	})
	r.run(time.Second)
	r.create(model.LevelHA, 1, false)
	r.run(3 * time.Second)
	require.False(t, r.members[1].node.Pool().VM(1).Exposed())
	r.trace = nil
	return r
}

// raiseToFT gives VM 1 the level ft, and checks that it gets there.
func raiseToFT(t *testing.T, r *runner) {
	r.step(1, &model.Event{Kind: model.EventOperator, Order: model.Order{Kind: model.OrderLevel, VM: 1, Level: model.LevelFT}})
	r.run(3 * time.Second)
	cfg := r.members[1].node.Pool().VM(1)
	require.Equal(t, model.LevelFT, cfg.Protection())
	require.NotZero(t, cfg.BaseEpoch)
}

func TestUpgradeIsNeverExposed(t *testing.T) {
	r := haPool(t, model.NoNode)
	raiseToFT(t, r)
	require.Zero(t, traced(r, "notify exposed"))
	require.Equal(t, 1, traced(r, "notify protected"))
}

// TestUpgradeBesideOlderMember: with a member of protocol 6 in any role, the level changes in the way that it can read.
func TestUpgradeBesideOlderMember(t *testing.T) {
	for old := model.NodeID(1); old <= 3; old++ {
		t.Run(fmt.Sprint("member ", old), func(t *testing.T) {
			r := haPool(t, old)
			raiseToFT(t, r)
			require.Equal(t, 1, traced(r, "notify exposed"))
			require.Equal(t, r.members[1].node.Pool().VM(1), r.members[old].node.Pool().VM(1))
		})
	}
}

// TestUpgradeWhileOlderMemberIsAway: it can read the log when it returns.
func TestUpgradeWhileOlderMemberIsAway(t *testing.T) {
	r := haPool(t, 3)
	r.kill(3, true)
	r.run(2 * time.Second)
	raiseToFT(t, r)
	r.start(3)
	r.run(3 * time.Second)
	require.Zero(t, traced(r, "outgrown"))
	require.Equal(t, r.members[1].node.Pool().VM(1), r.members[3].node.Pool().VM(1))
}

// TestMoveToOlderMember: a host of protocol 6 answers no probe, and gets the VM without one.
func TestMoveToOlderMember(t *testing.T) {
	r := haPool(t, 2)
	r.step(1, &model.Event{Kind: model.EventOperator, Order: model.Order{Kind: model.OrderMigrate, VM: 1}})
	r.run(5 * time.Second)
	require.True(t, r.members[2].node.Runs(1))
}
