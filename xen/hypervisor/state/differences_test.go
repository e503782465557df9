package state

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Each version is the one before with a range replaced by something of any length, so that it also grows, shrinks and shifts.
func TestDifferencesMakeTheNextVersion(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var before []byte
		for range 8 {
			from := rapid.IntRange(0, len(before)).Draw(t, "from")
			to := rapid.IntRange(from, len(before)).Draw(t, "to")
			pattern := rapid.SliceOfN(rapid.Byte(), 1, 9).Draw(t, "pattern")
			length := rapid.SampledFrom([]int{0, 1, 7, to - from, PageBytes, 3*PageBytes + 5}).Draw(t, "length")
			after := slices.Concat(before[:from], bytes.Repeat(pattern, length)[:length], before[to:])

			kept := bytes.Clone(before)
			got, err := ApplyDifferences(before, AppendDifferences(nil, before, after))
			require.NoError(t, err)
			require.True(t, bytes.Equal(after, got))
			require.True(t, bytes.Equal(kept, before), "an earlier checkpoint still uses it")
			before = got
		}
	})
}

func TestDifferencesHaveOnlyWhatChanged(t *testing.T) {
	before := bytes.Repeat([]byte{1, 2, 3}, 70_001)
	require.Len(t, AppendDifferences(nil, before, before), differencesHead)

	after := bytes.Clone(before)
	after[5000]++
	after[len(after)-1]++
	const pageWithOneWord = 8 + 2 + 4 + wordBytes
	require.Len(t, AppendDifferences(nil, before, after), differencesHead+2*pageWithOneWord)
}

func TestDifferencesFromAnotherVersionAreRefused(t *testing.T) {
	differences := AppendDifferences(nil, []byte("registers: 1, 2, 3, 4"), []byte("registers: 1, 2, 3, 5"))
	for _, other := range [][]byte{nil, []byte("Registers: 1, 2, 3, 4")} {
		_, err := ApplyDifferences(other, differences)
		require.ErrorIs(t, err, ErrDamaged)
	}
}

func FuzzApplyDifferences(f *testing.F) {
	before := bytes.Repeat([]byte{7}, PageBytes+100)
	for _, after := range [][]byte{before[:9], append(bytes.Clone(before), 1), make([]byte, PageBytes)} {
		differences := AppendDifferences(nil, before, after)
		f.Add(differences)
		f.Add(differences[:len(differences)-1])
	}
	f.Fuzz(func(t *testing.T, differences []byte) {
		if AppliedBytes(differences) > 1<<20 {
			return
		}
		after, err := ApplyDifferences(before, differences)
		if err != nil {
			require.ErrorIs(t, err, ErrDamaged)
		}
		require.LessOrEqual(t, int64(cap(after)), AppliedBytes(differences))
	})
}
