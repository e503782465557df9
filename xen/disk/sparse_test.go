package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
)

func TestWrittenExtentsAreNotSparse(t *testing.T) {
	for _, thin := range []bool{false, true} {
		c, _ := openFileCopy(t, thin)
		require.True(t, c.SparseExtent(0)) // the hole that is remembered ends with the disk
		require.NoError(t, c.Write(3*fileExtent/Sector, bytes.Repeat([]byte{7}, fileExtent), true))
		require.NoError(t, c.clearSums(0, fileSize))
		for x := range uint32(16) {
			require.Equal(t, x != 3, c.SparseExtent(x), "extent %d", x)
			_, err := c.ReadExtent(x) // its readahead must not hide the next hole
			require.NoError(t, err)
		}
	}
}

func TestZeroExtentKeepsHolesAndReplacesOldData(t *testing.T) {
	c, path := openFileCopy(t, true)
	c.thin = nil // without discard
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer file.Close()
	_, err = file.WriteAt([]byte("old"), 5*fileExtent+Sector)
	require.NoError(t, err)

	for x := range uint32(16) {
		require.NoError(t, c.ZeroExtent(x, false))
		_, sure, err := c.SumExtent(x)
		require.NoError(t, err)
		require.True(t, sure, "extent %d has no checksums", x)
	}
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, device.IsBlank(content))
	require.Less(t, allocated(t, path), int64(3*fileExtent))

	_, err = file.WriteAt([]byte("rot"), 9*fileExtent)
	require.NoError(t, err)
	require.ErrorIs(t, c.Read(9*fileExtent/Sector, make([]byte, Sector)), ErrWrong)
}

func TestHolesOfSeveralDisks(t *testing.T) {
	l := layout.Layout{Extent: fileExtent, Sizes: []int64{4 * fileExtent, fileExtent + Sector}, Runs: []layout.Run{{Extents: 2}, {Disk: 1, Extents: 2}, {Extents: 2}}}
	parts, err := l.Parts()
	require.NoError(t, err)
	var disks []device.Device
	for _, size := range l.Sizes {
		d, err := device.System.Create(filepath.Join(t.TempDir(), "data"), size)
		require.NoError(t, err)
		disks = append(disks, d)
	}
	d := join(parts, disks)
	defer d.Close()
	_, err = d.WriteAt(bytes.Repeat([]byte{7}, fileExtent), 4*fileExtent)
	require.NoError(t, err)
	require.EqualValues(t, 4*fileExtent, device.NextData(d, 0))
	require.True(t, device.IsHole(d, 5*fileExtent, fileExtent))
}
