package disk

import (
	"errors"
	"os"
	"path/filepath"

	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// mostCompacted is for how many blocks compactSums works at a time, while the guest's requests for them wait: 256 MiB.
const mostCompacted = 64 * sums.PageBlocks

// compactSums moves the checksums of the holes from an extent on into the map, and drops their digests. Earlier releases stored both
// for each block, and whoever goes through the disk would have to read them. The scrub calls it for each hole.
func (c *Copy) compactSums(x uint32) error {
	first, step := c.blocksOf(x).first, max(sums.PageBlocks, c.extentBlocks())
	if first%step != 0 || step%sums.PageBlocks != 0 || step%c.extentBlocks() != 0 || !c.sums.blank.Covers(c.head.Size) {
		return nil
	}
	if !c.sums.Stores(first) && !c.sums.digests.Stores(first) {
		return nil
	}
	s := span{first, min(first+max(step, mostCompacted), c.head.Size/sums.Block) - 1}
	c.busy.take(s)
	defer c.busy.release(s)
	end := first
	for ; end+c.extentBlocks() <= s.last+1; x++ {
		if hole, summed := c.plainHole(x); !hole || !summed {
			break
		}
		end += c.extentBlocks()
	}
	n := (end - first) / step * step
	if n == 0 {
		return nil
	}
	return c.sums.Compact(first, n)
}

// dropDigests removes the digests if an earlier release may have overwritten their blocks, and has the scrub make them anew.
func (p Place) dropDigests(state *intentlog.State) error {
	if state.Opening != 0 {
		return nil
	}
	files, path := p.devices(), filepath.Join(p.Folder, digestsFile)
	if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return errors.Join(files.Remove(filepath.Join(p.Folder, scrubFile)), files.Remove(path), files.SyncFolder(p.Folder))
}
