package device

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A child process has a duplicate of every descriptor until it runs its program.
func TestClosedDeviceOpensWhileAChildProcessStarts(t *testing.T) {
	const size = 1 << 20
	path := filepath.Join(t.TempDir(), "data")
	d, err := System.Create(path, size)
	require.NoError(t, err)
	duplicate, err := unix.Dup(int(d.(*file).Fd()))
	require.NoError(t, err)
	defer func() { require.NoError(t, unix.Close(duplicate)) }()
	_, err = System.Open(path, size)
	require.ErrorIs(t, err, ErrInUse)

	require.NoError(t, d.Close())
	d, err = System.Open(path, size)
	require.NoError(t, err)
	require.NoError(t, d.Close())
}
