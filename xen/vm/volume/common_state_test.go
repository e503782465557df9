package volume

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// With checkpoints the two copies differ by flushed writes, so neither vouches for the other one's blocks. Only the record remembers
// that of a live migration which a power cut has ended.
func TestCopyDoesNotVouchInABranchWithCheckpoints(t *testing.T) {
	vouches := func(v testVolume) bool {
		reply, err := v.answerDoubts(t.Context(), &BlockRequest{})
		require.NoError(t, err)
		return reply.Record != nil
	}
	store := func(v testVolume, record *model.CopyRecord) {
		v.perform(model.Effect{Kind: model.EffectRecord, ID: 1, Copy: record, Flags: model.FlagOn})
		v.drain()
	}
	record := model.CopyRecord{}.Branched(model.Branch{ID: 7})

	old := openVolume(t)
	store(old, record)
	require.True(t, vouches(old))
	old.do(func() {
		old.copy.checkpointsIn = 1 // any generation but 0, in which a VM is that the engine does not know
		old.EpochKnown()
	})
	old.drain()
	store(old, record) // as the engine does for each count
	old.stop()

	v := newHost(t, func(c *Config) { c.State, c.Folder = old.cfg.State, old.cfg.Folder }).newVolume(1, "")
	require.NotNil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}))
	require.True(t, v.copy.checkpointed, "the opening has not found the checkpoints")
	require.False(t, vouches(v))

	store(v, record.Branched(model.Branch{ID: 8}))
	require.True(t, vouches(v), "the next branch has had no checkpoints")
}
