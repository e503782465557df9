package state

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// A twin that gets every part has the same memory as the guest, whatever changes between parts and however little is remembered.
func TestTwinBecomesEqual(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const frames = 12
		encoder := NewEncoder(rapid.IntRange(0, frames).Draw(t, "remembered"))
		var guest, twin [frames][PageBytes]byte
		for range rapid.IntRange(1, 12).Draw(t, "epochs") {
			var pages Pages
			for f := range Frame(frames) {
				changes := rapid.IntRange(0, 5).Draw(t, "changes")
				for range changes {
					at := rapid.IntRange(0, PageBytes-1).Draw(t, "at")
					length := rapid.SampledFrom([]int{1, 9, 700, PageBytes}).Draw(t, "length")
					value := rapid.Byte().Draw(t, "value")
					for i := at; i < min(at+length, PageBytes); i++ {
						guest[f][i] = value
					}
				}
				if changes > 0 {
					pages.Add(f+SharedFirst-frames/2, guest[f][:]) // half of them are shared with toolstacks
				}
			}
			b, n := encoder.Encode(nil, &pages, 0)
			require.Equal(t, pages.Len(), n)
			changes, err := Decode(b)
			require.NoError(t, err)
			for i, f := range changes.Frames {
				changes.Apply(i, twin[f+frames/2-SharedFirst][:])
			}
			require.Equal(t, guest, twin)
		}
	})
}

func TestLittleChangeIsLittleToSend(t *testing.T) {
	encoder, page := NewEncoder(4), make([]byte, PageBytes)
	for i := range page {
		page[i] = byte(i*7 + 1)
	}
	size := func() int {
		var pages Pages
		pages.Add(3, page)
		b, _ := encoder.Encode(nil, &pages, 0)
		return len(b)
	}
	require.Greater(t, size(), PageBytes)
	page[100]++
	require.Less(t, size(), 32)
}

func TestLargePartsAreCut(t *testing.T) {
	var pages Pages
	for f := range Frame(PartPages + 3) {
		pages.Add(f, blankPage[:])
	}
	var encoder Encoder
	_, n := encoder.Encode(nil, &pages, 0)
	require.Equal(t, PartPages, n)
	_, n = encoder.Encode(nil, &pages, n)
	require.Equal(t, 3, n)
}

func FuzzDecode(f *testing.F) {
	var pages Pages
	pages.Add(7, blankPage[:])
	encoder := NewEncoder(1)
	first, _ := encoder.Encode(nil, &pages, 0)
	pages.Page(0)[9] = 1
	second, _ := encoder.Encode(nil, &pages, 0)
	f.Add(first)
	f.Add(second)
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := Decode(b)
		if err != nil {
			require.ErrorIs(t, err, ErrDamaged)
			return
		}
		var page [PageBytes]byte
		for i := range c.Frames {
			c.Apply(i, page[:])
		}
	})
}

// Each repair of a VM has a new Encoder, so one must not take all its room at once.
func TestAnEncoderTakesRoomAsItNeedsIt(t *testing.T) {
	var p Pages
	p.Add(7, make([]byte, PageBytes))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	NewEncoder(8192).Encode(nil, &p, 0)
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
}
