package model_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

func TestAddAlignedDelaysNothingAndStaysInTheFuture(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		now := model.Time(rapid.IntRange(0, 1000).Draw(t, "now"))
		d, grid := time.Duration(rapid.IntRange(1, 100).Draw(t, "d")), time.Duration(rapid.IntRange(0, 100).Draw(t, "grid"))
		due := now.AddAligned(d, grid)
		require.Greater(t, due, now)
		require.LessOrEqual(t, due, now.Add(d))
		require.GreaterOrEqual(t, due.Sub(now), d-d/4)
	})
}

func TestAddAlignedReachesTheGridWithinFourIntervals(t *testing.T) {
	const grid = 100
	for at := range model.Time(grid) {
		for range 4 {
			at = at.AddAligned(grid, grid)
		}
		require.Zero(t, at%grid)
	}
}
