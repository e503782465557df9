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
	blank, err := p.findBlankMap(open, opening)
	if errors.Is(err, sums.ErrStaleMap) {
		return nil, nil
	}
	return blank, err
}

// findBlankMap is openBlankMap, but says why a map that is there does not count.
func (p Place) findBlankMap(open func(path string, size int64) (device.Device, error), opening uint64) (*sums.BlankMap, error) {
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
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return blank, nil
}

// readBlankMap is openBlankMap for a caller who writes no checksums, and so can do without a map that is unreadable.
func (p Place) readBlankMap(open func(path string, size int64) (device.Device, error), opening uint64) (*sums.BlankMap, error) {
	blank, err := p.openBlankMap(open, opening)
	if errors.Is(err, sums.ErrUnreadableMap) {
		return nil, nil
	}
	return blank, err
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

// openSums opens the checksums of a closed copy for a caller who only reads them.
func (p Place) openSums(head *intentlog.Head, state *intentlog.State) (*sums.Sums, error) {
	file, err := p.devices().OpenReadOnly(filepath.Join(p.Folder, sumsFile), sums.Bytes(head.Size))
	if err != nil {
		return nil, err
	}
	blank, err := p.readBlankMap(p.devices().OpenReadOnly, state.Opening)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return p.sumsOn(file, blank), nil
}
