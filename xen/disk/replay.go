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
	Save       func(contradicted, others []Version)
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
	var contradicted, others []Version
	seen := map[int64]bool{}
	collect := func(list, found []Version) []Version {
		for _, v := range found {
			if !seen[v.At] && c.saver.MayBeNewer(v.At) {
				seen[v.At] = true
				list = append(list, Version{v.At, bytes.Clone(v.Data)}) // or it would keep its whole step in memory
			}
		}
		return list
	}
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
			contradicted, others = collect(contradicted, bad), collect(others, doubtful)
			if len(contradicted)+len(others) >= mostUnsaved {
				c.saver.Save(contradicted, others)
				contradicted, others = nil, nil
			}
		}
		return nil
	})
	if err == nil {
		c.saver.Save(contradicted, others)
	}
	return err
}
