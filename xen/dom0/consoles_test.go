package dom0

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestTerminalHasOneReader(t *testing.T) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer master.Close()
	require.NoError(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	path, lock := fmt.Sprint("/dev/pts/", number), filepath.Join(t.TempDir(), "lock")

	first, err := openTerminal(1, path, lock)
	require.NoError(t, err)
	_, err = io.WriteString(first, "root")
	require.NoError(t, err)
	typed := make([]byte, 4)
	_, err = io.ReadFull(master, typed)
	require.NoError(t, err)
	require.Equal(t, "root", string(typed))
	_, err = openTerminal(1, path, lock)
	require.ErrorContains(t, err, `"xl console" has it open`)

	read := make(chan error)
	go func() {
		_, err := first.Read(make([]byte, 1))
		read <- err
	}()
	require.NoError(t, first.Close())
	require.ErrorIs(t, <-read, os.ErrClosed)
	second, err := openTerminal(1, path, lock)
	require.NoError(t, err)
	require.NoError(t, second.Close())
}
