package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// wornDisk cannot read some blocks before they are written anew. Each stands with how often that fails still.
type wornDisk struct {
	device.Opener
	mu  sync.Mutex
	bad map[int64]int
}

type wornDevice struct {
	device.Device
	disk *wornDisk
}

func (w *wornDisk) Open(path string, size int64) (device.Device, error) {
	d, err := w.Opener.Open(path, size)
	if err != nil || strings.HasSuffix(path, intentLogFile) {
		return d, err
	}
	return wornDevice{d, w}, nil
}

func (d wornDevice) ReadAt(b []byte, at int64) (int, error) {
	d.disk.mu.Lock()
	defer d.disk.mu.Unlock()
	for block := at / sums.Block; block*sums.Block < at+int64(len(b)); block++ {
		if d.disk.bad[block] > 0 {
			d.disk.bad[block]--
			return 0, unix.EIO
		}
	}
	return d.Device.ReadAt(b, at)
}

func (d wornDevice) WriteAt(b []byte, at int64) (int, error) {
	d.disk.mu.Lock()
	defer d.disk.mu.Unlock()
	for block := range d.disk.bad {
		if at <= block*sums.Block && (block+1)*sums.Block <= at+int64(len(b)) {
			delete(d.disk.bad, block)
		}
	}
	return d.Device.WriteAt(b, at)
}

const always = 1 << 30

// worn returns a copy of a guest's own disk that has such blocks.
func worn(t *testing.T, bad map[int64]int) (*Copy, []byte) {
	path, content := filepath.Join(t.TempDir(), "guest"), bytes.Repeat([]byte("it was so. "), testSize)[:testSize]
	require.NoError(t, os.WriteFile(path, content, 0o600))
	place := Place{Folder: filepath.Join(t.TempDir(), "copy"), Disks: []Disk{{Path: path, Size: testSize}}, Devices: &wornDisk{Opener: device.System, bad: bad}, Failed: true}
	c, err := Open(place, testHead())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c, content
}

// TestUnreadableBlockIsMended: a copy whose first block cannot be read opens after that error, because what is written there mends it.
func TestUnreadableBlockIsMended(t *testing.T) {
	c, _ := worn(t, map[int64]int{0: always})
	b := make([]byte, testSectors*Sector)
	require.ErrorIs(t, c.Read(0, b), unix.EIO)
	require.NoError(t, c.WriteExtent(0, b, false))
	require.NoError(t, c.Read(0, b))
}

// TestUnreadableBlockIsCopied: what the device cannot read keeps nothing else from the other copy, and is unreadable there too.
func TestUnreadableBlockIsCopied(t *testing.T) {
	from, content := worn(t, map[int64]int{1: always})
	to := newMachine(t, t.TempDir(), 1)
	extent, err := from.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, to.copy.WriteExtent(0, extent, false))
	b := make([]byte, 8*Sector)
	for _, c := range []*Copy{from, to.copy} {
		require.Equal(t, []int64{1}, c.Wrong())
		require.NoError(t, c.Read(0, b))
		require.Equal(t, content[:8*Sector], b)
		require.ErrorIs(t, c.Read(8, b), ErrNowhere)
		require.NoError(t, c.Write(9, b[:Sector], false), "the rest of the block stays as it is")
	}
	require.ErrorIs(t, from.Read(9, b[:Sector]), ErrNowhere, "the device still cannot read it")
	require.NoError(t, to.copy.Read(9, b[:Sector]))
	extent, err = from.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, to.copy.WriteExtent(0, extent, false))
	require.ErrorIs(t, to.copy.Read(9, b[:Sector]), ErrNowhere, "it was written, and could not be read when the extent was copied")
	from.data.(wornDevice).disk.bad[1] = 1
	_, err = from.ReadExtent(0)
	require.NoError(t, err)
	require.Equal(t, 1, from.data.(wornDevice).disk.bad[1], "each attempt would take seconds")
	for _, c := range []*Copy{from, to.copy} {
		require.NoError(t, c.Write(8, b, false))
		require.NoError(t, c.Read(8, b))
		require.Empty(t, c.Wrong())
	}
	require.NoError(t, to.copy.Close())
}

// TestFailingDeviceHasNoHoles: a device that reads nothing, or reads it at the next try, has not lost a block.
func TestFailingDeviceHasNoHoles(t *testing.T) {
	bad := map[int64]int{2: 2}
	c, content := worn(t, bad)
	extent, err := c.ReadExtent(1)
	require.NoError(t, err)
	require.Equal(t, content[testSectors*Sector:2*testSectors*Sector], extent)
	for block := range int64(testSize/sums.Block + 1) {
		bad[block] = always
	}
	_, err = c.ReadExtent(1)
	require.ErrorIs(t, err, unix.EIO)
	require.Empty(t, c.Wrong())
}

// TestUnreadableExtentIsCopied: none of its blocks can be read, and others can.
func TestUnreadableExtentIsCopied(t *testing.T) {
	from, _ := worn(t, map[int64]int{0: always, 1: always, 2: always, 3: always})
	to := newMachine(t, t.TempDir(), 1)
	for x := range uint32(2) {
		extent, err := from.ReadExtent(x)
		require.NoError(t, err)
		require.NoError(t, to.copy.WriteExtent(x, extent, false))
	}
	require.Equal(t, []int64{0, 1, 2, 3}, to.copy.Wrong())
	require.ErrorIs(t, to.copy.Read(0, make([]byte, Sector)), ErrNowhere)
	require.NoError(t, to.copy.Close())
}

// TestUnreadableBlockStaysSo: the copy that got it as unreadable does not mend the first one with what it has in its place.
func TestUnreadableBlockStaysSo(t *testing.T) {
	from, _ := worn(t, map[int64]int{1: always})
	to := newMachine(t, t.TempDir(), 1)
	extent, err := from.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, to.copy.WriteExtent(0, extent, false))
	b := make([]byte, 8*Sector)
	for _, unsure := range []bool{true, false} {
		extent, err = to.copy.ReadExtent(0)
		require.NoError(t, err)
		require.NoError(t, from.WriteExtent(0, extent, unsure))
		require.ErrorIs(t, from.Read(8, b), ErrNowhere, "unsure: %t", unsure)
	}
	require.NoError(t, to.copy.Close())
}

// TestPiece: that another disk can be read says nothing of one that cannot.
func TestPiece(t *testing.T) {
	d := join([]layout.Part{{Disk: 0, Size: 100, Room: 128}, {Disk: 1, At: 128, Size: 64, Room: 64}, {Disk: 0, From: 128, At: 192, Size: 10, Room: 64}}, make([]device.Device, 2))
	for at, want := range map[int64][2]int64{0: {0, 100}, 110: {0, 100}, 128: {128, 192}, 200: {192, 202}} {
		begin, end := piece(d, at)
		require.Equal(t, want, [2]int64{begin, end})
	}
}

func TestTransientErrorSparesTheLastIntactBlock(t *testing.T) {
	badThere, badHere := map[int64]int{}, map[int64]int{}
	from, content := worn(t, badThere)
	to, _ := worn(t, badHere)
	require.NoError(t, from.ScrubExtent(0, true))
	badThere[1], badHere[1] = always, 1
	extent, err := from.ReadExtent(0)
	require.NoError(t, err)
	require.NoError(t, to.WriteExtent(0, extent, false))
	got := make([]byte, 2*sums.Block)
	require.NoError(t, to.Read(0, got))
	require.Equal(t, content[:len(got)], got)
}

func TestProbeStaysWithinTheDisk(t *testing.T) {
	c := &Copy{head: testHead(), data: nullDevice(100 * testSize)}
	require.Negative(t, readable(c.data, c.head.Size, span{0, 1}, func(block int64) bool { return block*sums.Block >= testSize }))
}

func TestOnlyUnprovenVersionsAreSaved(t *testing.T) {
	for _, checksummed := range []bool{false, true} {
		bad := map[int64]int{}
		from, content := worn(t, bad)
		to, _ := worn(t, map[int64]int{})
		require.NoError(t, from.ScrubExtent(1, checksummed))
		bad[2], bad[3] = always, always
		extent, err := from.ReadExtent(1)
		require.NoError(t, err)
		var want []Version
		if !checksummed {
			want = []Version{{At: 2 * sums.Block, Data: content[2*sums.Block : 4*sums.Block]}}
		}
		require.Equal(t, want, to.Unproven(1, extent))
		require.NoError(t, to.WriteExtent(1, extent, false))
		require.Empty(t, to.Unproven(1, extent), "the next resync does not save it again")
	}
}

func TestZeroedBlockIsNoData(t *testing.T) {
	c, _ := worn(t, map[int64]int{1: always})
	_, err := c.readOrZero(1)
	require.NoError(t, err)
	require.ErrorIs(t, c.Read(8, make([]byte, sums.Block)), ErrWrong)
}

// partlyWritten is a sparse file whose first blocks have data. Only their reads reach the device, which fails those of the first few.
type partlyWritten struct {
	device.Device
	written, failing int64 // blocks
}

func (d partlyWritten) Size() int64 { return 64 * sums.Block }

func (d partlyWritten) NextData(at int64) int64 {
	if at < d.written*sums.Block {
		return at
	}
	return d.Size()
}

func (d partlyWritten) ReadAt(b []byte, at int64) (int, error) {
	if at < d.failing*sums.Block {
		return 0, unix.EIO
	}
	return len(b), nil
}

func TestSparseRangeDoesNotShowThatADeviceWorks(t *testing.T) {
	oneBadSector, dead := partlyWritten{written: 4, failing: 1}, partlyWritten{written: 4, failing: 4}
	require.True(t, hasBadSector(oneBadSector, oneBadSector.Size(), 0))
	require.False(t, hasBadSector(oneBadSector, oneBadSector.Size(), 1))
	require.False(t, hasBadSector(dead, dead.Size(), 0))
}
