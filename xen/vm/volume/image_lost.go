package volume

import (
	"cmp"
	"fmt"
	"slices"

	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// lostRange is an archive.Lost with the index of its disk.
type lostRange struct {
	disk            int
	sector, sectors int64
}

// appendLost adds a range to a list, or extends the last one by it.
func appendLost(list []lostRange, r lostRange) []lostRange {
	if n := len(list) - 1; n >= 0 && list[n].disk == r.disk && list[n].sector+list[n].sectors == r.sector {
		list[n].sectors += r.sectors
		return list
	}
	return append(list, r)
}

// mend completes data that was read from the view. It takes a bad block from any host that has it, and otherwise notes it as lost.
func (i *Image) mend(b []byte, at int64) error {
	blocks, err := i.salvager.settle(at, int64(len(b)))
	if err != nil {
		return err
	}
	for _, block := range blocks {
		into := b[block.at()-at:]
		into = into[:min(len(into), sums.Block)]
		if block.data != nil {
			copy(into, block.data)
			continue
		}
		copy(into, block.Complete(make([]byte, len(into))))
		if err := i.noteLost(block, len(into)/disk.Sector); err != nil {
			return err
		}
	}
	return nil
}

// noteLost lists those of the first sectors of a lost block that are not intact.
func (i *Image) noteLost(block badBlock, sectors int) error {
	if err := i.v.node.Do(func() { i.tracker.addPosition(block.at()) }); err != nil { // the other copy does not have these zeros
		return err
	}
	index, offset, _ := layout.Locate(i.parts, block.at())
	i.mu.Lock()
	defer i.mu.Unlock()
	for sector := range sectors {
		if !block.IsWritten(sector) {
			i.lost = appendLost(i.lost, lostRange{index, offset/disk.Sector + int64(sector), 1})
		}
	}
	if len(i.lost) > archive.MaxLost {
		return fmt.Errorf("its disks are lost in more than %d places", archive.MaxLost)
	}
	return nil
}

// Lost returns what Next and Fill have replaced by zeros so far, in the order of disks and sectors. disks are those of the manifest.
// Any goroutine may call it, also after Close.
func (i *Image) Lost(disks []archive.Disk) (lost []archive.Lost) {
	i.mu.Lock()
	defer i.mu.Unlock()
	byPosition := func(a, b lostRange) int { return cmp.Or(cmp.Compare(a.disk, b.disk), cmp.Compare(a.sector, b.sector)) }
	var merged []lostRange
	for _, r := range slices.SortedFunc(slices.Values(i.lost), byPosition) {
		merged = appendLost(merged, r)
	}
	for _, r := range merged {
		lost = append(lost, archive.Lost{Disk: disks[r.disk].Name, Sector: r.sector, Sectors: r.sectors})
	}
	return lost
}
