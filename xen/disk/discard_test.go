package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/device/devicetest"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
)

const (
	fileExtent = 64 << 10
	fileSize   = 16*fileExtent - 3*Sector
)

func fileHead() intentlog.Head {
	return intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: fileSize, Extents: 16, ExtentSectors: fileExtent / Sector}
}

// openFileCopy opens a copy on a sparse file of the guest's, if thin, or else in a file of its own. It returns the path of the data, too.
func openFileCopy(t *testing.T, thin bool) (*Copy, string) { return openFileCopyOn(t, nil, thin) }

func openFileCopyOn(t *testing.T, devices device.Opener, thin bool) (*Copy, string) {
	folder := t.TempDir()
	p := Place{
		Folder: filepath.Join(folder, "db"), CounterFile: filepath.Join(folder, "promises"), Devices: devices,
		Disks: []Disk{{File: "data", Size: fileSize}}, Parts: []layout.Part{{Size: fileSize, Room: 16 * fileExtent}},
	}
	path := filepath.Join(p.Folder, "data")
	if thin {
		path = filepath.Join(folder, "image")
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		require.NoError(t, os.Truncate(path, fileSize))
		p.Disks[0].Path, p.Disks[0].Thin = path, true
	}
	c, err := Open(p, fileHead())
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Abandon() })
	return c, path
}

func allocated(t *testing.T, path string) int64 {
	var s unix.Stat_t
	require.NoError(t, unix.Stat(path, &s))
	return s.Blocks * 512
}

// TestDiscardIsAWriteOfZeros: at any alignment, on either kind of file, and without a checksum going wrong.
func TestDiscardIsAWriteOfZeros(t *testing.T) {
	for _, thin := range []bool{false, true} {
		c, _ := openFileCopy(t, thin)
		const sectors = 64 // at the end of the disk, whose last block is short
		const first = fileSize/Sector - sectors
		rapid.Check(t, func(t *rapid.T) {
			want, got := bytes.Repeat([]byte{7}, sectors*Sector), make([]byte, sectors*Sector)
			require.NoError(t, c.Write(first, want, false))
			at := rapid.IntRange(0, sectors-1).Draw(t, "at")
			n := rapid.IntRange(1, sectors-at).Draw(t, "n")
			require.NoError(t, c.Discard(uint64(first+at), uint32(n), false))
			clear(want[at*Sector:][:n*Sector])
			require.NoError(t, c.Read(first, got))
			require.True(t, bytes.Equal(want, got))
		})
		require.Error(t, c.Discard(first, sectors+1, false))
	}
}

func TestDiscardFreesSpace(t *testing.T) {
	data := bytes.Repeat([]byte{7}, fileSize)
	c, path := openFileCopy(t, true)
	require.NoError(t, c.Write(0, data, true))
	require.NoError(t, c.Discard(0, 8*fileExtent/Sector, true))
	require.Less(t, allocated(t, path), int64(9*fileExtent))
	for x := uint32(8); x < 15; x++ {
		require.NoError(t, c.WriteExtent(x, make([]byte, fileExtent), false))
	}
	require.Less(t, allocated(t, path), int64(2*fileExtent), "a resync frees blank extents too")

	covered := false
	c, path = openFileCopyOn(t, device.Freeing(func() bool { return covered }), false)
	require.NoError(t, c.Write(0, data, true))
	require.NoError(t, c.Discard(0, fileSize/Sector, true))
	require.GreaterOrEqual(t, allocated(t, path), int64(fileSize), "no later write may fail for lack of space")
	covered = true
	require.NoError(t, c.Discard(0, fileSize/Sector, true))
	require.Less(t, allocated(t, path), int64(fileExtent), "also in a file that was created for the copy")
}

// TestDiscardBlamesNoDisk: a discard brings back the zeros that a sampled write replaced. That is no lost write.
func TestDiscardBlamesNoDisk(t *testing.T) {
	folder := t.TempDir()
	p := Place{Folder: filepath.Join(folder, "db"), CounterFile: filepath.Join(folder, "promises"), Disks: []Disk{{File: "data", Size: fileSize}}}
	c, err := Open(p, fileHead())
	require.NoError(t, err)
	require.NoError(t, c.Write(0, bytes.Repeat([]byte{7}, fileExtent), true))
	require.NoError(t, c.Remember())
	require.NotEmpty(t, readDurabilityCounter(p.CounterFile).Samples)
	require.NoError(t, c.Discard(0, fileExtent/Sector, true))
	require.NoError(t, c.Abandon())
	c, err = Open(p, fileHead())
	require.NoError(t, err)
	require.False(t, c.Lost())
	require.NoError(t, c.Close())
}

// TestSealedDiscardsSurvivePowerLoss: the journal replays an epoch's discards in order with its writes.
func TestSealedDiscardsSurvivePowerLoss(t *testing.T) {
	shelf := devicetest.New(1)
	p := Place{Folder: filepath.Join(t.TempDir(), "db"), Disks: []Disk{{File: "data", Size: fileSize}}, Devices: shelf}
	c, err := Open(p, fileHead())
	require.NoError(t, err)
	want := bytes.Repeat([]byte{7}, fileExtent)
	intended := make(chan error, 1)
	c.IntentLog().Intend(0, 0, func(err error) { intended <- err })
	require.NoError(t, <-intended)
	require.NoError(t, c.Write(0, want, true))
	h, late := &Held{Place: p}, bytes.Repeat([]byte{9}, Sector)
	require.NoError(t, h.Replay(c))
	require.NoError(t, h.Hold(1, 8, bytes.Repeat([]byte{8}, Sector)))
	h.HoldDiscard(2, 3, 40)
	require.NoError(t, h.Hold(3, 16, late))
	h.HoldDiscard(4, 100, 8) // of the next epoch
	require.NoError(t, h.Seal(c, 3))
	shelf.PowerOff()
	_ = c.Abandon()

	c, err = Open(p, fileHead())
	require.NoError(t, err)
	defer c.Close()
	h = &Held{Place: p}
	defer h.Close()
	require.NoError(t, h.Replay(c))
	clear(want[3*Sector : 43*Sector])
	copy(want[16*Sector:], late)
	got := make([]byte, fileExtent)
	require.NoError(t, c.Read(0, got))
	require.True(t, bytes.Equal(want, got))
}
