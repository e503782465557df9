package device

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func created(t testing.TB, size int64) *file {
	d, err := System.Create(filepath.Join(t.TempDir(), "data"), size)
	require.NoError(t, err)
	t.Cleanup(func() { _ = d.Close() })
	return d.(*file)
}

// TestSlicesMakeTheWrite: wherever a write begins and ends, the file has it, and nothing else has changed.
func TestSlicesMakeTheWrite(t *testing.T) {
	const sector, size = 512, 4 * slice
	f, want, got, random := created(t, size), make([]byte, size), make([]byte, size), rand.NewChaCha8([32]byte{})
	rapid.Check(t, func(t *rapid.T) {
		first := rapid.IntRange(0, size/sector-1).Draw(t, "first")
		data := want[first*sector : rapid.IntRange(first+1, size/sector).Draw(t, "end")*sector]
		_, _ = random.Read(data)
		n, err := f.WriteAt(data, int64(first*sector))
		require.NoError(t, err)
		require.Equal(t, len(data), n)
		_, err = f.ReadAt(got, 0)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))
	})
}

func TestFailedSliceEndsTheWrite(t *testing.T) {
	f := created(t, 2*slice)
	require.NoError(t, f.Close())
	n, err := f.WriteAt(bytes.Repeat([]byte{1}, 2*slice), 0)
	require.ErrorIs(t, err, os.ErrClosed)
	require.Zero(t, n)
}

// BenchmarkSlices says how long large writes take, and small ones after them, as parts of the times that they take if the kernel gets each write whole.
func BenchmarkSlices(b *testing.B) {
	const size, large = 256 << 20, 1 << 20
	data := bytes.Repeat([]byte{1}, large)
	write := func(through io.WriterAt, unit int) float64 {
		places, began := rand.Perm(size/unit), time.Now()
		for _, place := range places {
			if _, err := through.WriteAt(data[:unit], int64(place*unit)); err != nil {
				b.Fatal(err)
			}
		}
		return time.Since(began).Seconds()
	}
	ratios := map[string][]float64{}
	for b.Loop() {
		sliced, whole := created(b, size), created(b, size)
		ratios["large-of-whole"] = append(ratios["large-of-whole"], write(sliced, large)/write(whole.File, large))
		ratios["small-of-whole"] = append(ratios["small-of-whole"], write(sliced, block)/write(whole.File, block))
		for _, f := range []*file{sliced, whole} {
			require.NoError(b, f.Truncate(0))
		}
	}
	for unit, all := range ratios {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], unit)
	}
}
