package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// XFS returns a folder on a new XFS with reflinks, of at least 300 MiB. It skips a test that cannot mount a loop device.
func XFS(t testing.TB, bytes int64) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("loop devices need root")
	}
	run := func(name string, args ...string) {
		output, err := exec.Command(name, args...).CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	image := filepath.Join(t.TempDir(), "xfs")
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, bytes))
	run(Program(t, "mkfs.xfs"), "-q", "-m", "reflink=1", image)
	folder, err := os.MkdirTemp("", "xfs") // the names of t.TempDir are too long for a socket
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.Remove(folder) })
	if output, err := exec.Command("mount", "-o", "loop", image, folder).CombinedOutput(); err != nil {
		t.Skipf("cannot mount XFS: %s", output)
	}
	t.Cleanup(func() { run("umount", "--lazy", folder) })
	return folder
}

// WithAndWithoutReflinks runs a test in a folder on XFS, and in an ordinary temporary one, which usually has no reflinks.
func WithAndWithoutReflinks(t *testing.T, test func(t *testing.T, folder string)) {
	t.Run("xfs", func(t *testing.T) { test(t, XFS(t, 2<<30)) })
	t.Run("plain", func(t *testing.T) { test(t, t.TempDir()) })
}
