package guest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

func TestLargeDeviceModelHasNotGrown(t *testing.T) {
	var g growth
	require.False(t, g.hasGrown())
	for _, excess := range []float64{0.3, 0.301, 0.29} {
		g.record(excess)
		require.False(t, g.hasGrown(), excess)
	}
	g.record(0.31)
	require.True(t, g.hasGrown())
}

func TestOnlyAGuestWithATwinTakesCheckpoints(t *testing.T) {
	require.True(t, takesCheckpoints(pool.Config{Level: model.LevelFT, Secondary: 2}))
	require.False(t, takesCheckpoints(pool.Config{Level: model.LevelFT, Secondary: 2, DiskOnly: true}))
	require.False(t, takesCheckpoints(pool.Config{Level: model.LevelFT, Secondary: model.NoNode}))
	require.False(t, takesCheckpoints(pool.Config{Level: model.LevelHA, Secondary: 2}))
}

func TestRemedyForAGrownDeviceModel(t *testing.T) {
	migrate := model.Command{Kind: model.CommandMigrate, Move: model.MoveLive}
	lower := model.Command{Kind: model.CommandLevel, Level: model.LevelHA}
	for name, c := range map[string]struct {
		refusals int
		overdue  time.Duration
		urgent   bool
		want     model.Command
	}{
		"first attempt":       {0, 0, true, migrate},
		"few refusals":        {mostRefusals - 1, 0, true, migrate},
		"enough memory":       {mostRefusals, 0, false, migrate},
		"still refused":       {mostRefusals, time.Second, true, lower},
		"refused a while ago": {mostRefusals, time.Hour, true, migrate},
	} {
		g := growth{refusals: c.refusals, nextAttempt: time.Unix(1000, 0)}
		require.Equal(t, c.want, g.remedy(g.nextAttempt.Add(c.overdue), c.urgent), name)
	}
}
