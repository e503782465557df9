package probe

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func feed(w *watcher, readings ...time.Duration) Watch {
	w.burst(len(readings), func() (now time.Duration) {
		now, readings = readings[0], readings[1:]
		return now
	})
	return w.result()
}

func TestWatcher(t *testing.T) {
	for name, c := range map[string]struct {
		readings []time.Duration
		want     Watch
	}{
		"forward":    {[]time.Duration{1, 2, 2, 9, 10}, Watch{Readings: 5, LargestForward: 7}},
		"back":       {[]time.Duration{1, 5, 2, 6}, Watch{Readings: 4, StepsBack: 1, LargestBack: 3, LargestForward: 4}},
		"standstill": {slices.Repeat([]time.Duration{1}, burstReadings), Watch{Readings: burstReadings, Standstills: 1, LargestForward: 1}},
	} {
		require.Equal(t, c.want, feed(&watcher{latest: &atomic.Int64{}}, c.readings...), name)
	}
}

func TestWatcherComparesCPUs(t *testing.T) {
	latest := &atomic.Int64{}
	feed(&watcher{latest: latest}, 10)
	require.Equal(t, Watch{Readings: 1, StepsBack: 1, LargestBack: 2, LargestForward: 8}, feed(&watcher{latest: latest}, 8))
}

// emptyReads completes reads without delivering anything, like a backend whose pages were left out of a checkpoint.
type emptyReads struct{ *os.File }

func (emptyReads) ReadAt(p []byte, _ int64) (int, error) { return len(p), nil }

func TestVerifiedFile(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	require.NoError(t, err)
	defer file.Close()
	f := &verifiedFile{file: file, buffer: make([]byte, requestPages*pageSize)}
	require.NoError(t, f.write(0, 4))
	require.NoError(t, f.write(1, 2))
	require.NoError(t, f.verify(0, 4))

	f.versions[2]++
	require.ErrorContains(t, f.verify(0, 4), "page 2", "a lost write")

	require.NoError(t, f.write(0, 4))
	f.file = emptyReads{file}
	require.ErrorContains(t, f.verify(0, 4), "page 0", "a read that delivered nothing")
}

func TestStealTime(t *testing.T) {
	steal, err := stealTime("cpu  1 2 3 4 5 6 7 250 9 10\ncpu0 1 2 3 4 5 6 7 8 9 10")
	require.NoError(t, err)
	require.Equal(t, 2500*time.Millisecond, steal)
	_, err = stealTime("")
	require.Error(t, err)
}
