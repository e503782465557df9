package mirror

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestLastCopyRetriesAFailedIntentRecordBeforeItsTimeout(t *testing.T) {
	cfg := Config{Extents: 8, ExtentSectors: 2048, ActiveExtents: 8, CopyDepth: 1, IOTimeout: time.Minute, Resend: time.Second}
	g := &prompt{Primary: NewPrimary(1, cfg, 1, 2, 1, model.Nodes(1), nil, 1<<40)}
	g.Request(g.now, &model.IO{ID: 1, Op: model.OpWrite, Count: 8}, &g.out)
	record := g.out.List[0]
	require.Equal(t, model.EffectIntent, record.Kind)
	g.IntentDone(g.now, record.ID, true, &g.out)
	g.out.Reset()

	g.wait(cfg.Resend / 2)
	require.True(t, g.Pending(1), "the write must wait for its record")
	require.Zero(t, g.records)

	g.wait(cfg.Resend / 2)
	require.Equal(t, 1, g.records)
	require.False(t, g.Pending(1))
	require.False(t, g.LocalFailed())
}
