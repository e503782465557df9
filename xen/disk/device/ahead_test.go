package device

import (
	"bytes"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// fresh returns a file with reserved room.
func fresh(t testing.TB, size int64) *file {
	f := created(t, size)
	if !f.reserved(0, size) {
		t.Skip("TMPDIR is neither on ext4 nor on XFS")
	}
	return f
}

// TestOnlyWhoEntersAStretchWritesAhead: a log finds its next blocks written, and a write in the middle of a stretch costs no more than itself.
func TestOnlyWhoEntersAStretchWritesAhead(t *testing.T) {
	f := fresh(t, 5*stretch)
	for _, w := range []struct {
		at, size, stretch int64
		ahead             bool
	}{
		{0, block, 0, true},
		{stretch + block, block, 1, false},
		{2*stretch - 512, 1024, 2, true},
		{3 * stretch, least, 3, false},
		{4*stretch - block, block, 4, false},
	} {
		_, err := f.WriteAt(bytes.Repeat([]byte{1}, int(w.size)), w.at)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
		assert.Equal(t, w.ahead, !f.reserved(w.stretch*stretch+stretch/2, block), "%d bytes at %d", w.size, w.at)
	}
}

// TestWritingAheadChangesNothing: neither writes that are still in memory nor the size of the file.
func TestWritingAheadChangesNothing(t *testing.T) {
	const size = 2*stretch + 3*512
	rapid.Check(t, func(r *rapid.T) {
		f, want := fresh(t, size), make([]byte, size)
		near := rapid.Custom(func(r *rapid.T) int64 {
			return min(max(rapid.Int64Range(0, 2).Draw(r, "stretch")*stretch+rapid.Int64Range(-32, 32).Draw(r, "sectors")*512, 0), size-512)
		})
		for i, at := range rapid.SliceOfN(near, 1, 8).Draw(r, "places") {
			b := bytes.Repeat([]byte{byte(i + 1)}, int(min(rapid.Int64Range(1, 24).Draw(r, "length")*512, size-at)))
			copy(want[at:], b)
			_, err := f.WriteAt(b, at)
			require.NoError(r, err)
		}
		got, err := os.ReadFile(f.Name())
		require.NoError(r, err)
		require.True(r, bytes.Equal(want, got))
	})
}

// TestZerosHitNoOtherWrite: one may come between the look at a stretch and its zeros.
func TestZerosHitNoOtherWrite(t *testing.T) {
	const stretches = 256
	f, one := fresh(t, stretches*stretch), bytes.Repeat([]byte{1}, block)
	write := func(at int64) {
		_, err := f.WriteAt(one, at)
		assert.NoError(t, err)
	}
	for i := range int64(stretches) {
		var both sync.WaitGroup
		both.Go(func() { write(i * stretch) })
		for began := time.Now(); time.Since(began) < time.Duration(i)*2*time.Microsecond; { // each time a little later
		}
		write(i*stretch + block)
		both.Wait()
		got := make([]byte, 2*block)
		_, err := f.ReadAt(got, i*stretch)
		require.NoError(t, err)
		require.Equal(t, -1, bytes.IndexByte(got, 0), "stretch %d", i)
	}
}

// BenchmarkLog says how long the commits of a log take in a new file, as a part of the time that they take if nothing is written ahead.
func BenchmarkLog(b *testing.B) {
	const size = 8 * stretch
	record := bytes.Repeat([]byte{1}, block)
	commit := func(f *file, through io.WriterAt) float64 {
		began := time.Now()
		for at := int64(0); at < size; at += block {
			_, err := through.WriteAt(record, at)
			require.NoError(b, err)
			require.NoError(b, f.Sync())
		}
		return time.Since(began).Seconds()
	}
	var ratios []float64
	for b.Loop() {
		ahead, plain := fresh(b, size), fresh(b, size)
		ratios = append(ratios, commit(ahead, ahead)/commit(plain, plain.File))
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "of-plain")
}
