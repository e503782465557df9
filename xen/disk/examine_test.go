package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

const blockSectors = sums.Block / Sector

// restoredCopy has records that are older than its device. They say that the first three blocks have 1, 1 and no checksum. The device
// has 1, 2 and 3.
type restoredCopy struct {
	*Copy
	place                Place
	examined             model.Bitmap
	contradicted, others []Version
	full                 error
}

func newRestoredCopy(t *testing.T) *restoredCopy {
	own := filepath.Join(t.TempDir(), "volume")
	require.NoError(t, os.WriteFile(own, make([]byte, fileSize), 0o600))
	p := Place{Folder: filepath.Join(t.TempDir(), "db"), Disks: []Disk{{Path: own, Size: fileSize}}, Parts: []layout.Part{{Size: fileSize}}}
	c, err := Open(p, fileHead())
	require.NoError(t, err)
	require.NoError(t, c.Write(0, append(filledBlock(1), filledBlock(1)...), true))
	require.NoError(t, c.ScrubExtent(0, true))
	require.NoError(t, c.Discard(2*blockSectors, blockSectors, true))
	require.NoError(t, c.Close())

	r := &restoredCopy{place: p}
	r.writeToDevice(t, 1, 2)
	r.writeToDevice(t, 2, 3)
	r.open(t)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r
}

func (r *restoredCopy) writeToDevice(t *testing.T, block int64, value byte) {
	f, err := os.OpenFile(r.place.Disks[0].Path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(filledBlock(value), block*sums.Block)
	require.NoError(t, errors.Join(err, f.Close()))
}

func (r *restoredCopy) onDevice(t *testing.T, block int64) byte {
	data, err := os.ReadFile(r.place.Disks[0].Path)
	require.NoError(t, err)
	return data[block*sums.Block]
}

func (r *restoredCopy) open(t *testing.T) {
	var err error
	r.Copy, err = Open(r.place, fileHead())
	require.NoError(t, err)
	r.SetSaver(&Saver{MayBeNewer: r.isOutside, SaveUnvouched: func(contradicted, others []Version) error {
		if r.full == nil {
			r.contradicted, r.others = append(r.contradicted, contradicted...), append(r.others, others...)
		}
		return r.full
	}})
	r.examined = r.ExamineBeforeWrites(r.examined)
}

func TestWritesThatAreNewerThanTheRecordsAreSavedFirst(t *testing.T) {
	for name, change := range map[string]func(*Copy) error{
		"a write":         func(c *Copy) error { return c.Write(blockSectors, filledBlock(9), false) },
		"a partial write": func(c *Copy) error { return c.Write(2*blockSectors, filledBlock(9)[:Sector], false) },
		"a discard":       func(c *Copy) error { return c.Discard(blockSectors, 2*blockSectors, false) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestoredCopy(t)
			require.NoError(t, change(r.Copy))
			require.Equal(t, []Version{{sums.Block, filledBlock(2)}}, r.contradicted)
			require.Equal(t, []Version{{2 * sums.Block, filledBlock(3)}}, r.others)
			require.Equal(t, []uint32{0}, r.TakeUnreadable(), "the scrubber is told")
		})
	}
}

func TestZerosThatAreNewerThanTheRecordsAreSaved(t *testing.T) {
	r := newRestoredCopy(t)
	r.writeToDevice(t, 1, 0)
	require.NoError(t, r.Write(blockSectors, filledBlock(9), false))
	require.Equal(t, []Version{{sums.Block, filledBlock(0)}}, r.contradicted)
}

func TestScrubDoesNotHideAWriteToFreeSpace(t *testing.T) {
	for _, store := range []bool{false, true} {
		r := newRestoredCopy(t)
		require.NoError(t, r.ScrubExtent(0, store))
		require.NoError(t, r.Write(2*blockSectors, filledBlock(9), false))
		require.Equal(t, []Version{{2 * sums.Block, filledBlock(3)}}, r.others)
	}
}

func TestResyncDoesNotHideAnUnsavedWriteToFreeSpace(t *testing.T) {
	r := newRestoredCopy(t)
	r.full = errors.New("no room")
	_, err := r.ReadExtent(0)
	require.NoError(t, err)
	require.ErrorIs(t, r.Write(2*blockSectors, filledBlock(9), false), r.full)
}

func TestOnlyAWriteToAnUnsavedBlockFails(t *testing.T) {
	r := newRestoredCopy(t)
	r.full = errors.New("no room")
	require.NoError(t, r.Write(0, filledBlock(9), false))
	require.ErrorIs(t, r.Write(blockSectors, filledBlock(9), false), r.full)
	require.ErrorIs(t, r.Discard(2*blockSectors, blockSectors, false), r.full)
	require.Equal(t, []byte{9, 2, 3}, []byte{r.onDevice(t, 0), r.onDevice(t, 1), r.onDevice(t, 2)})

	r.full = nil
	require.NoError(t, r.Write(blockSectors, filledBlock(9), false))
	require.Len(t, r.contradicted, 1)
	require.Len(t, r.others, 1)
}

func TestAnExtentIsExaminedOnceInAProcess(t *testing.T) {
	r := newRestoredCopy(t)
	require.NoError(t, r.Write(0, filledBlock(9), false))
	require.NoError(t, r.Close())
	r.open(t)
	require.NoError(t, r.Write(0, filledBlock(8), false))
	require.Len(t, r.contradicted, 1)

	require.NoError(t, r.Close())
	r.examined = nil
	r.open(t)
	require.NoError(t, r.Write(0, filledBlock(7), false))
	require.Len(t, r.contradicted, 2)
}
