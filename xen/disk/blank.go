package disk

import (
	"errors"
	"io/fs"
	"path/filepath"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// blankFile has the sums.BlankMap of sumsFile.
const blankFile = "sums.blank"

// openBlankMap returns the map of a closed copy, or nil if it has none that counts for its last opening.
func (p Place) openBlankMap(open func(path string, size int64) (device.Device, error), opening uint64) (*sums.BlankMap, error) {
	path := filepath.Join(p.Folder, blankFile)
	if !p.mayHave(blankFile) {
		return nil, nil
	}
	file, err := open(path, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	blank, err := sums.OpenBlankMap(file, opening)
	if errors.Is(err, sums.ErrStaleMap) {
		return nil, file.Close()
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return blank, nil
}

// takeBlankMap returns the map for a copy that is being opened, and replaces one that cannot be used. It returns nil if there is no room
// for one, or no use. The new opening voids whatever is left then, and the table stores each checksum.
func (p Place) takeBlankMap(table device.Device, head *intentlog.Head, lastOpening uint64) *sums.BlankMap {
	smallExtents := int64(head.ExtentSectors)*Sector%sums.GroupBytes != 0
	if smallExtents || !sums.HasHoles(table) {
		return nil
	}
	create := func(string, int64) (device.Device, error) { return p.beside(blankFile, sums.BlankMapBytes(head.Size)) }
	if blank, _ := p.openBlankMap(create, lastOpening); blank != nil {
		if blank.Load() == nil {
			return blank
		}
		_ = blank.Close() // nothing was written
	}
	if p.devices().Remove(filepath.Join(p.Folder, blankFile)) != nil {
		return nil
	}
	file, err := p.beside(blankFile, sums.BlankMapBytes(head.Size))
	if err != nil {
		return nil
	}
	return sums.NewBlankMap(file)
}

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

// openSums opens the checksums of a closed copy for a caller who only reads them.
func (p Place) openSums(head *intentlog.Head, state *intentlog.State) (*sums.Sums, error) {
	file, err := p.devices().OpenReadOnly(filepath.Join(p.Folder, sumsFile), sums.Bytes(head.Size))
	if err != nil {
		return nil, err
	}
	blank, err := p.openBlankMap(p.devices().OpenReadOnly, state.Opening)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return p.sumsOn(file, blank), nil
}
