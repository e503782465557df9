package pool

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestUpgrade: the secondary may only boot the VM until it has its memory, and only meanwhile a snapshot needs format 7.
func TestUpgrade(t *testing.T) {
	s := New(three)
	index := uint64(0)
	apply := func(change Change) error {
		index++
		change.VM, change.Expect = 1, s.VM(1).Gen
		return s.Apply(index, change).Refused
	}
	require.NoError(t, apply(Change{Kind: KindCreate, By: 1, Node: 1, Level: model.LevelHA, Homes: model.Nodes(1, 2)}))
	require.NoError(t, apply(Change{Kind: KindAttach, By: 1, Node: 2}))
	raise := Change{Kind: KindLevel, By: 1, Level: model.LevelFT, KeepCopy: true}
	require.Equal(t, model.Protocol7, raise.Format())
	require.NoError(t, apply(raise))
	require.Equal(t, model.Protocol7, s.Format())

	s, err := Restore(s.Snapshot())
	require.NoError(t, err)
	require.Equal(t, model.LevelHA, s.VM(1).Protection())
	require.Equal(t, model.Nodes(1, 2), s.VM(1).InSync)
	require.ErrorIs(t, apply(Change{Kind: KindPromote, By: 2, Node: 2}), ErrLevel)
	_, err = s.Check(Change{Kind: KindStart, VM: 1, Expect: s.VM(1).Gen, By: 2, Node: 2})
	require.NoError(t, err)

	require.ErrorIs(t, apply(Change{Kind: KindAttach, By: 1, Node: 2}), ErrBaseEpoch)
	require.NoError(t, apply(Change{Kind: KindAttach, By: 1, Node: 2, BaseEpoch: 5}))
	require.Less(t, s.Format(), model.Protocol7)
	require.NoError(t, apply(Change{Kind: KindPromote, By: 2, Node: 2}))
}
