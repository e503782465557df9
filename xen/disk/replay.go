package disk

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// A journal that was restored from an image is older than a device that the image left out. Replaying it there overwrites later writes,
// perhaps their only version, and leaves a mixture of two states.
//
// Nothing newer than a journal is written while that is valid. So after a power cut, each block that it writes has its preimage or one
// of the journal's writes. Anything else is a later write, damage, or a write that the device has torn. Only the old data could tell
// those apart, and reading that before each seal would delay every checkpoint. So all three count as a later write:
//
//	the block has                               before it is overwritten
//	its preimage, or a whole write              nothing happens
//	a write that covers only a part of it       it is saved
//	no preimage, or the journal discards it     it is saved, unless a checksum or a hint vouches for it
//	anything else                               it is saved, and the copy is recorded as lost

const (
	// replayStep is how many bytes of a write are examined at once. A discard can be as large as the disk.
	replayStep = 1 << 20
	// mostUnsaved is how many blocks are collected for one call of the Saver, which takes several flushes.
	mostUnsaved = 4096
)

// ErrNewerThanJournal is wrapped when a disk seems to have a write that is later than the journal beside it. The copy has been recorded as lost
// and is unchanged. The next opening replays the journal.
var ErrNewerThanJournal = errors.New("a disk has blocks that are neither from its journal nor from before it")

// Saver supplies an argument of Unvouched, and stores its results. After an error of Save, the journal is not replayed.
type Saver struct {
	MayBeNewer func(at int64) bool
	Save       func([]Version) error
	// SaveUnvouched is needed only after ExamineBeforeWrites.
	SaveUnvouched func(contradicted, others []Version) error
}

// SetSaver must precede the replay of journals. Without it, BeforeReplay does nothing.
func (c *Copy) SetSaver(s *Saver) { c.saver = s }

// WriteVisitor takes one write of a journal. data is nil for a discard.
type WriteVisitor func(sector uint64, sectors uint32, data []byte) error

// suspects are the blocks with a preimage that a replay would change, and that nothing vouches for. The value says that one counts as
// a later write.
type suspects map[int64]bool

// BeforeReplay examines what a journal is about to overwrite on outside disks, and saves what may be newer. eachWrite must show the
// visitor all writes of the journal.
func (c *Copy) BeforeReplay(preimages Preimages, eachWrite func(WriteVisitor) error) error {
	if c.saver == nil || len(c.outside) == 0 {
		return nil
	}
	hints, found, unsaved := preimages.byBlock(), suspects{}, map[int64]bool{}
	err := eachWrite(c.eachUnvouched(func(block Version) (err error) {
		number := block.At / sums.Block
		if preimage, isKnown := hints[number]; !isKnown {
			unsaved[number] = true
		} else if !matchesHint(preimage, block.Data) {
			found[number] = true
		}
		if len(unsaved) >= mostUnsaved {
			err = c.saveBlocks(unsaved)
			clear(unsaved)
		}
		return err
	}))
	if err == nil && len(found) > 0 {
		err = eachWrite(c.explainSuspects(found))
	}
	if err != nil {
		return err
	}
	for number, isLaterWrite := range found {
		if isLaterWrite && !c.changedBeside { // before the replay destroys the evidence
			c.intentLog.Lose()
			return cmp.Or(c.intentLog.Begin(), ErrNewerThanJournal)
		}
		unsaved[number] = true
	}
	return c.saveBlocks(unsaved)
}

// eachUnvouched returns a visitor that calls found with the results of Unvouched for a write.
func (c *Copy) eachUnvouched(found func(Version) error) WriteVisitor {
	return func(sector uint64, sectors uint32, data []byte) error {
		for done, total := int64(0), int64(sectors)*Sector; done < total; done += replayStep {
			at, size := int64(sector)*Sector+done, min(total-done, replayStep)
			if !c.saver.MayBeNewer(at) || data == nil && device.IsHole(c.data, at, size) {
				continue
			}
			bad, doubtful, err := c.Unvouched(at, int(size), data[min(done, int64(len(data))):], c.saver.MayBeNewer)
			if err != nil {
				return err
			}
			for _, block := range append(bad, doubtful...) {
				if err := found(block); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

// explainSuspects returns a visitor that corrects found for the blocks which have one of its writes.
func (c *Copy) explainSuspects(found suspects) WriteVisitor {
	numbers := slices.Sorted(maps.Keys(found))
	return func(sector uint64, sectors uint32, data []byte) error {
		at := int64(sector) * Sector
		s, _, _ := c.span(at, int(sectors)*Sector)
		first, _ := slices.BinarySearch(numbers, s.first)
		end, _ := slices.BinarySearch(numbers, s.last+1)
		for _, number := range numbers[first:end] {
			if _, isSuspect := found[number]; !isSuspect {
				continue
			}
			if data == nil { // a device may show anything after a discard
				found[number] = false
				continue
			}
			block, err := c.readVersion(number)
			if err != nil {
				return err
			}
			isCovered := at <= block.At && block.At+int64(len(block.Data)) <= at+int64(len(data))
			switch {
			case changes(block, at, len(data), data):
			case isCovered:
				delete(found, number)
			default:
				found[number] = false
			}
		}
		return nil
	}
}

// readVersion returns what the device has in a block, whatever its checksum says.
func (c *Copy) readVersion(number int64) (Version, error) {
	v := Version{number * sums.Block, c.blockBuffer(number)}
	_, err := c.data.ReadAt(v.Data, v.At)
	return v, err
}

// saveBlocks hands blocks to the Saver.
func (c *Copy) saveBlocks(numbers map[int64]bool) (err error) {
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(numbers)), mostUnsaved) {
		versions := make([]Version, len(batch))
		for i, number := range batch {
			if versions[i], err = c.readVersion(number); err != nil {
				return err
			}
		}
		if err := c.saver.Save(versions); err != nil {
			return err
		}
	}
	return nil
}
