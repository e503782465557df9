package state

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAbsentRangesArrive(t *testing.T) {
	var p Pages
	for f := Frame(0); f < 3*(partRanges+1); f += 3 {
		p.AddAbsent(Range{f, f + 1})
		p.AddAbsent(Range{f + 1, f + 2})
	}
	require.Len(t, p.Absent, partRanges+1, "neighbours are joined")
	var got []Range
	for first := 0; first < len(p.Absent); {
		b, n := new(Encoder).EncodeAbsent(nil, &p, first)
		require.LessOrEqual(t, len(b), MostBytes)
		c, err := Decode(b)
		require.NoError(t, err)
		got, first = append(got, c.Absent...), first+n
		_, err = Decode(b[:len(b)-1])
		require.ErrorIs(t, err, ErrDamaged)
	}
	require.Equal(t, p.Absent, got)
}

// The twin gets a blank page for a frame that the guest has taken back, so a difference from the old content would be wrong.
func TestPageIsSentWholeAfterItWasAbsent(t *testing.T) {
	for _, absent := range []Range{{7, 8}, {0, 1 << 40}} {
		e, content := NewEncoder(4), bytes.Repeat([]byte{1}, PageBytes)
		var p Pages
		p.Add(7, content)
		p.Add(9, content)
		e.Encode(nil, &p, 0)
		p.AddAbsent(absent)
		for range 2 { // the second time, the range is one that was empty before
			e.EncodeAbsent(nil, &p, 0)
			b, _ := e.Encode(nil, &p, 0)
			c, err := Decode(b)
			require.NoError(t, err)
			require.Equal(t, Frame(7), c.Frames[0])
			page := make([]byte, PageBytes)
			c.Apply(0, page)
			require.Equal(t, content, page)
		}
	}
}
