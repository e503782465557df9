package vm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestApplyDeadline(t *testing.T) {
	at := model.Time(0).Add(time.Minute)
	for name, c := range map[string]struct {
		now                   model.Time
		applied, acknowledged model.Epoch
		missed                bool
	}{
		"not due":      {at - 1, 9, 100, false},
		"hangs":        {at, 9, 10, true},
		"falls behind": {at, 50, 100, true},
		"keeps up":     {at, 98, 100, false},
	} {
		d := applyDeadline{epoch: 10, at: at}
		require.Equal(t, c.missed, d.missed(c.now, c.applied, c.acknowledged, time.Second), name)
		require.True(t, d.missed(at.Add(time.Second), c.applied, c.acknowledged, time.Second), "%s, and then nothing is applied", name)
	}
}
