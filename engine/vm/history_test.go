package vm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

func TestOverrideReplacesTheHistoryOfEveryPart(t *testing.T) {
	v := testNode(1).vm()
	v.Take(&pool.Config{VM: 7, Gen: 5, Level: model.LevelHA, Homes: model.Nodes(1, 2), Primary: 1, InSync: model.Nodes(1), Cause: pool.KindStart})
	v.instance.force()
	v.storage.inherit(0)
	v.proposal.make(pool.Change{Kind: pool.KindBump})
	v.disk.changed = model.NewBitmap(8)
	v.Recall(CopyTrust{Trust: Diverged, Gen: 5})

	v.Overrule()

	require.Zero(t, v.disk.cfg, "a part that lasts sees the new history")
	require.Zero(t, v.instance.forced, "a start in generation 6 of the new history is not the operator's choice")
	require.False(t, v.storage.takenIn)
	require.False(t, v.Hurry())
	require.NotNil(t, v.disk.changed, "the change record belongs to the copy")
	require.Equal(t, CopyTrust{Trust: Diverged, Gen: 5}, v.CopyTrust())
}
