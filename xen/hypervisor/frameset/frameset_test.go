package frameset

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/hypervisor/state"
)

func TestSetAgreesWithAMap(t *testing.T) {
	frame := rapid.Custom(func(t *rapid.T) state.Frame {
		return state.Frame(rapid.IntRange(0, 4).Draw(t, "leaf")*leafFrames + rapid.SampledFrom([]int{0, 1, 63, 64, 700, leafFrames - 1}).Draw(t, "place"))
	})
	rapid.Check(t, func(t *rapid.T) {
		var s Set
		naive := map[state.Frame]bool{}
		for range 4 {
			var run []state.Frame
			first := frame.Draw(t, "first")
			for i := range rapid.SampledFrom([]state.Frame{1, 2, 64, leafFrames + 1}).Draw(t, "frames") {
				run, naive[first+i] = append(run, first+i), true
			}
			switch rapid.IntRange(0, 2).Draw(t, "step") {
			case 0:
				s.Add(run...)
			case 1:
				var other Set
				other.Add(run...)
				s.AddSet(&other)
			case 2:
				s.Remove(run...)
				for _, f := range run {
					delete(naive, f)
				}
			}
		}
		sorted, f := slices.Sorted(maps.Keys(naive)), frame.Draw(t, "frame")
		require.Equal(t, len(sorted), s.Len())
		require.True(t, slices.Equal(sorted, s.Append(nil, 0, s.Len())))
		require.Equal(t, naive[f], s.Has(f))
		below, _ := slices.BinarySearch(sorted, f)
		require.True(t, slices.Equal(sorted[below:min(below+3, len(sorted))], s.Append(nil, f, 3)))
		require.Equal(t, append(sorted, None)[below], s.Next(f))
		require.Equal(t, s.Next(f), s.Nth(below))
		absent := f
		for naive[absent] {
			absent++
		}
		require.Equal(t, absent, s.NextAbsent(f))
	})
}
