package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// An added disk enlarges the copy, as growth does. A removed disk keeps its place in the copy's space, which then reads as zeros.
// Its checksums, bad blocks and samples are ignored and not deleted, so a removal has no step that a crash could interrupt.

func (d *Disk) removed() bool { return d.KeptAs != "" }

// oldest returns the place as it was when it had only n disks, in the order of intentlog.Head.Disks.
func (p Place) oldest(n int) Place {
	order := layout.ByAge(p.Parts)
	if len(order) != len(p.Disks) || n < 1 {
		return p
	}
	order = order[:min(n, len(order))]
	disks, parts := p.Disks, p.Parts
	p.Disks, p.Parts = nil, nil
	for _, i := range order {
		p.Disks = append(p.Disks, disks[i])
	}
	for _, part := range parts {
		if part.Disk = slices.Index(order, part.Disk); part.Disk >= 0 {
			p.Parts = append(p.Parts, part)
		}
	}
	return p
}

// sizedAs returns the place of a copy that may have missed a growth, or the addition of a disk.
func (p Place) sizedAs(head *intentlog.Head) Place {
	sizes := head.Sizes()
	p = p.oldest(len(sizes))
	parts := p.Parts
	p.Parts = nil
	for _, part := range parts {
		if part.Size = min(part.Size, sizes[part.Disk]-part.From); part.Size > 0 {
			p.Parts = append(p.Parts, part)
		}
	}
	return p
}

// addDisks creates the files of the disks that a copy does not have yet, so that lack of space leaves the copy as it was. It returns
// the extents of those that come on a device with data, which the other copy needs.
func (p Place) addDisks(found, want *intentlog.Head) (brought model.Bitmap, err error) {
	brought = model.NewBitmap(int(want.Extents))
	had, extent := len(found.Sizes()), int64(want.ExtentSectors)*Sector
	if had == len(want.Sizes()) {
		return brought, nil
	}
	p = p.oldest(len(p.Disks))
	for _, d := range p.Disks[had:] {
		created, err := p.open(&d)
		if err == nil {
			err = created.Close()
		}
		if err != nil {
			return nil, err
		}
	}
	for _, part := range p.Parts {
		if part.Disk >= had && p.Disks[part.Disk].Path != "" {
			for x := part.At / extent; x < (part.At+part.Room)/extent; x++ {
				brought.Set(uint32(x))
			}
		}
	}
	return brought, p.extend(*want)
}

// RemovedFolder returns the folder in which SetAsideRemoved keeps files.
func (p Place) RemovedFolder() string { return p.Folder + ".removed" }

// SetAsideRemoved moves the files of removed disks out of the copy's folder, where they would be erased with the copy.
func (p Place) SetAsideRemoved() error {
	for _, d := range p.Disks {
		if !d.removed() {
			continue
		}
		from := filepath.Join(p.Folder, d.File)
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.MkdirAll(p.RemovedFolder(), 0o700); err != nil {
			return err
		}
		if err := p.devices().SyncFolder(filepath.Dir(p.Folder)); err != nil {
			return err
		}
		to := filepath.Join(p.RemovedFolder(), d.KeptAs)
		if _, err := os.Lstat(to); err == nil {
			return &fs.PathError{Op: "keep " + from + " as", Path: to, Err: fs.ErrExist}
		}
		if err := p.devices().Rename(from, to); errors.Is(err, claim.ErrNotClaimed) {
			continue // it is not erased with the copy either
		} else if err != nil {
			return err
		}
		if err := errors.Join(p.devices().SyncFolder(p.RemovedFolder()), p.devices().SyncFolder(p.Folder)); err != nil {
			return err
		}
	}
	return nil
}

// removedParts returns the parts of the space that belonged to removed disks.
func (p Place) removedParts() (parts []layout.Part) {
	for _, part := range p.Parts {
		if p.Disks[part.Disk].removed() {
			parts = append(parts, part)
		}
	}
	return parts
}

// removedAt reports whether a byte of the space belonged to a removed disk.
func (p Place) removedAt(at int64) bool {
	return slices.ContainsFunc(p.removedParts(), func(part layout.Part) bool { return part.At <= at && at < part.At+part.Room })
}

// sumsOn returns the checksums in a file and its map, which may be nil. Those of removed disks are unknown.
func (p Place) sumsOn(file device.Device, blank *sums.BlankMap) *sums.Sums {
	if removed := p.removedParts(); removed != nil {
		file = maskedSums{file, removed}
	}
	table := p.tableOn(file)
	table.UseBlankMap(blank)
	return table
}

// maskedSums is a file of checksums in which those of some parts read as zeros.
type maskedSums struct {
	device.Device
	parts []layout.Part
}

func (m maskedSums) ReadAt(b []byte, at int64) (int, error) {
	n, err := m.Device.ReadAt(b, at)
	for _, part := range m.parts {
		if from, to := max(at, sums.Bytes(part.At)), min(at+int64(n), sums.Bytes(part.At+part.Room)); from < to {
			clear(b[from-at : to-at])
		}
	}
	return n, err
}

// Zero is device.Zero.
func (m maskedSums) Zero(at, size int64) error { return device.Zero(m.Device, at, size) }

// NextData is device.NextData.
func (m maskedSums) NextData(at int64) int64 { return device.NextData(m.Device, at) }

// nullDevice takes the place of a removed disk of so many bytes.
type nullDevice int64

func (nullDevice) ReadAt(b []byte, _ int64) (int, error) {
	clear(b)
	return len(b), nil
}

func (nullDevice) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (nullDevice) Discard(_, _ int64) error               { return nil }
func (nullDevice) Sync() error                            { return nil }
func (n nullDevice) Size() int64                          { return int64(n) }
func (nullDevice) Close() error                           { return nil }
