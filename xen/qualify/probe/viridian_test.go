package probe

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// An emulated host has no invariant TSC, so no guest of the lab gets a valid page.
func TestReferenceTime(t *testing.T) {
	const hz = 2_560_000_000 // 256 ticks in a unit
	var page sharedPage
	offset := func(d time.Duration) uint64 { return uint64(d / referenceUnit) }
	read := func(meanwhile func()) (time.Duration, bool) {
		now, valid, err := page.referenceTime(func() (uint64, error) {
			meanwhile()
			return 60 * hz, nil
		})
		require.NoError(t, err)
		return now, valid
	}
	page[1].Store(1 << 56)
	page[2].Store(offset(-10 * time.Second))
	_, valid := read(func() {})
	require.False(t, valid)

	page[0].Store(1)
	now, valid := read(func() {})
	require.True(t, valid)
	require.Equal(t, 50*time.Second, now)

	_, valid = read(func() { page[0].Store(0) })
	require.False(t, valid, "the page was withdrawn during the reading")
}

func TestFrameOf(t *testing.T) {
	frame, err := frameOf(1<<63 | 1<<61 | 1<<55 | 0x1234)
	require.NoError(t, err)
	require.EqualValues(t, 0x1234, frame)
	for _, entry := range []uint64{1 << 63, 1<<62 | 0x1234} { // hidden, and swapped out
		_, err := frameOf(entry)
		require.Error(t, err)
	}
}
