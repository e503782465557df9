package intentlog

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

func TestSetsReadBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 700).Draw(t, "extents")
		set := model.NewBitmap(n)
		for range rapid.IntRange(0, 40).Draw(t, "runs") {
			first := rapid.IntRange(0, n-1).Draw(t, "first")
			for x := first; x < min(n, first+rapid.IntRange(1, 90).Draw(t, "length")); x++ {
				set.Set(uint32(x))
			}
		}
		got := model.NewBitmap(n)
		text := appendSet(nil, set)
		require.True(t, each(text, n, got.Set))
		require.Equal(t, set, got)
		require.LessOrEqual(t, len(text), 8*len(set)+1)
	})
}

func FuzzSet(f *testing.F) {
	f.Add(appendRange(nil, 3, 9))
	f.Add(append([]byte{asBitmap}, make([]byte, 16)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		each(b, 100, func(x uint32) { require.Less(t, x, uint32(100)) })
	})
}
