package disk

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
	"holdfast/xen/testbed/tools"
)

// After a crash, a block in the write intent can be newer than its checksum. A snapshot must not take that for damage.
func TestCloneLeavesOutStaleChecksums(t *testing.T) {
	const size = 1 << 20
	folder := tools.XFS(t, 300<<20)
	head := intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: size, Extents: 1, ExtentSectors: size / Sector}
	p := Place{Folder: filepath.Join(folder, "db"), Disks: []Disk{{File: "data", Size: size}}, Parts: []layout.Part{{Size: size, Room: size}}}
	c, err := Open(p, head)
	require.NoError(t, err)
	require.NoError(t, errors.Join(c.Write(0, stagedBlock, true), c.sums.Sync(), c.Write(0, make([]byte, sums.Block), true), c.Abandon()))
	to, err := device.System.Create(filepath.Join(folder, "clone"), size)
	require.NoError(t, err)
	defer to.Close()

	closed, err := OpenClosed(p)
	require.NoError(t, err)
	known, err := closed.CloneTo(to, 0, 0, sums.Block)
	require.NoError(t, errors.Join(err, closed.Close()))
	require.Equal(t, []sums.Sum{0}, known)

	c, err = Open(p, head)
	require.NoError(t, err)
	known, err = c.CloneTo(to, 0, 0, sums.Block)
	require.NoError(t, errors.Join(err, c.Close()))
	require.Equal(t, []sums.Sum{0}, known)
}
