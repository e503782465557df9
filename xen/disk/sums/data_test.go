package sums

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// TestBroughtSumsAreThoseOfTheirBlocks: however a write lies and is cut, no copy gets the sum of other bytes.
func TestBroughtSumsAreThoseOfTheirBlocks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		halves := func(name string, least, most int) int { return rapid.IntRange(least, most).Draw(t, name) * Block / 2 }
		at, b := int64(halves("at", 0, 3)), make([]byte, halves("size", 1, 8))
		for i := range b {
			b[i] = byte(i % 251)
		}
		from := halves("from", 0, 2*len(b)/Block-1)
		n := halves("part", 1, 2*(len(b)-from)/Block)

		part := Summed(at, b).Part(from, n)
		require.Equal(t, b[from:from+n], part.Bytes)
		got, ok := part.Brought(nil, at+int64(from))
		require.Equal(t, (int(at)|len(b)|from|n)%Block == 0, ok)
		var want []Sum
		for block := range slices.Chunk(part.Bytes, Block) {
			want = append(want, Of(block))
		}
		if ok {
			require.Equal(t, want, got)
		}
	})
}

func TestSumsThatDoNotFitAreNotTaken(t *testing.T) {
	d := Summed(0, make([]byte, 2*Block))
	_, ok := d.Brought(nil, Block/2)
	require.False(t, ok, "at another place")
	for _, sums := range [][]byte{nil, d.Sums[:bytes], d.Sums[1:], append(d.Sums, d.Sums...)} {
		_, ok := Data{Bytes: d.Bytes, Sums: sums}.Brought(nil, 0)
		require.False(t, ok, "%d bytes of sums", len(sums))
	}
}
