package events

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestReplayedUpgradeDoesNotSayRedundant(t *testing.T) {
	protected := func(gen model.Gen) *model.Notice { return &model.Notice{Kind: model.NoticeProtected, VM: 1, Gen: gen} }
	require.True(t, (&startup{}).restates(protected(4)))
	s := startup{replayed: true, generations: map[model.VMID]model.Gen{1: 8}}
	require.True(t, s.restates(protected(4)))
	require.False(t, s.restates(protected(9)))
}
