package disk

import (
	"bytes"

	"holdfast/xen/disk/device"
)

// A journal that was restored from an image is older than a device that the image left out. Replaying it there overwrites later writes,
// perhaps their only version. So the blocks that it would change on such a device are saved first, unless a checksum or a hint vouches
// for them.

const (
	// replayStep is how many bytes of a write are examined at once. A discard can be as large as the disk.
	replayStep = 1 << 20
	// mostUnsaved is how many blocks are collected for one call of the Saver, which takes several flushes.
	mostUnsaved = 4096
)

// Saver supplies an argument of Unvouched, and stores its results. It cannot refuse: the same blocks are unvouched after an ordinary
// power cut, and the VM must boot then even if there is no room for them.
type Saver struct {
	MayBeNewer func(at int64) bool
	Save       func([]Version)
}

// SetSaver must precede the replay of journals. Without it, SaveBeforeReplay does nothing.
func (c *Copy) SetSaver(s *Saver) { c.saver = s }

// WriteVisitor takes one write of a journal. data is nil for a discard.
type WriteVisitor func(sector uint64, sectors uint32, data []byte) error

// SaveBeforeReplay saves what a journal is about to overwrite on outside disks. eachWrite must show the visitor all of its writes.
func (c *Copy) SaveBeforeReplay(eachWrite func(WriteVisitor) error) error {
	if c.saver == nil || len(c.outside) == 0 {
		return nil
	}
	var unsaved []Version
	seen := map[int64]bool{}
	err := eachWrite(func(sector uint64, sectors uint32, data []byte) error {
		for done, total := int64(0), int64(sectors)*Sector; done < total; done += replayStep {
			at, size := int64(sector)*Sector+done, min(total-done, replayStep)
			if !c.saver.MayBeNewer(at) || data == nil && device.IsHole(c.data, at, size) {
				continue
			}
			bad, doubtful, err := c.Unvouched(at, int(size), data[min(done, int64(len(data))):], c.saver.MayBeNewer)
			if err != nil {
				return err
			}
			for _, v := range append(bad, doubtful...) {
				if !seen[v.At] {
					seen[v.At] = true
					unsaved = append(unsaved, Version{v.At, bytes.Clone(v.Data)}) // or it would keep its whole step in memory
				}
			}
			if len(unsaved) >= mostUnsaved {
				c.saver.Save(unsaved)
				unsaved = nil
			}
		}
		return nil
	})
	if err == nil {
		c.saver.Save(unsaved)
	}
	return err
}
