package volume

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// A forced start or an override may put the mixture into the in-sync set before it is opened.
func TestAbandonedRestoreIsPartialUntilTheNextOne(t *testing.T) {
	v := newHost(t).newVolume(1, "")
	var r role
	v.do(func() { r = v.role() })
	r.Gen, r.Primary, r.InSync = 1, r.self, model.Nodes(r.self)
	o := v.opener
	opensPartial := func() bool {
		_, record, err := o.open(&r)
		require.NoError(t, err)
		require.NoError(t, o.takeCopy().Close())
		return record.Partial
	}
	restore := func(ctx context.Context, id string) error {
		stage, err := disk.NewStage(o.place, id)
		require.NoError(t, err)
		require.NoError(t, stage.Close())
		permit, _ := mirror.Gate(&model.Proof{Confirmed: true})
		return o.restore(ctx, permit, id, new(atomic.Uint32))
	}
	require.True(t, opensPartial(), "it is blank")
	require.NoError(t, restore(t.Context(), "A"))
	require.False(t, opensPartial())

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, restore(interrupted, "B"), context.Canceled)
	require.NoError(t, o.abandonRestore())
	require.True(t, opensPartial())

	require.ErrorIs(t, restore(interrupted, "C"), context.Canceled)
	require.False(t, opensPartial())
}
