package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
)

func TestGrowthDoesNotHideThatAFileWasTruncated(t *testing.T) {
	path := filepath.Join(t.TempDir(), "xvda.raw")
	require.NoError(t, os.WriteFile(path, make([]byte, 4096), 0o600))
	p := Place{Disks: []Disk{{Path: path, Size: 16384}}, Parts: []layout.Part{{Size: 16384}}, Extensible: func(string) bool { return true }}
	unguarded := func(step func() error) error { return step() }

	require.ErrorIs(t, p.blank([]int64{8192}, unguarded), device.ErrSize)
	size, err := device.SizeOf(path)
	require.NoError(t, err)
	require.EqualValues(t, 4096, size)

	require.NoError(t, p.blank([]int64{4096}, unguarded))
}
