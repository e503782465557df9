package device

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// withoutDiscard is a device that can only be written to. It counts the bytes.
type withoutDiscard struct {
	Device
	written int
}

func (d *withoutDiscard) WriteAt(b []byte, at int64) (int, error) {
	d.written += len(b)
	return d.Device.WriteAt(b, at)
}

// TestDiscardFallsBackToZeros: what a device's own discard leaves is overwritten, and nothing else. That would allocate a thin volume again.
func TestDiscardFallsBackToZeros(t *testing.T) {
	path, want := filepath.Join(t.TempDir(), "image"), make([]byte, 8*thinChunk)
	copy(want, bytes.Repeat([]byte{7}, thinChunk))
	copy(want[7*thinChunk:], bytes.Repeat([]byte{7}, thinChunk))
	require.NoError(t, os.WriteFile(path, want, 0o600))
	below, err := System.Open(path, 0)
	require.NoError(t, err)
	defer below.Close()
	d := &withoutDiscard{Device: below}
	require.NoError(t, Discard(d, thinChunk-block, 6*thinChunk+2*block))
	require.Equal(t, 2*block, d.written)
	clear(want[thinChunk-block : 7*thinChunk+block])
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got))
}
