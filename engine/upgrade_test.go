package engine_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// haPool returns two hosts and a witness with a redundant ha VM on 1.
func haPool(t *testing.T) *runner {
	r := newRunner(t, 3, nil)
	r.run(time.Second)
	r.create(model.LevelHA, 1, false)
	r.run(3 * time.Second)
	require.False(t, r.members[1].node.Pool().VM(1).Exposed())
	r.trace = nil
	return r
}

// raiseToFT gives VM 1 the level ft, and checks that it gets there.
func raiseToFT(t *testing.T, r *runner) {
	r.step(1, &model.Event{Kind: model.EventOperator, Command: model.Command{Kind: model.CommandLevel, VM: 1, Level: model.LevelFT}})
	r.run(3 * time.Second)
	cfg := r.members[1].node.Pool().VM(1)
	require.Equal(t, model.LevelFT, cfg.Protection())
	require.NotZero(t, cfg.BaseEpoch)
}

func TestUpgradeIsNeverExposed(t *testing.T) {
	r := haPool(t)
	raiseToFT(t, r)
	require.Zero(t, traced(r, "notify exposed"))
	require.Equal(t, 1, traced(r, "notify protected"))
}
