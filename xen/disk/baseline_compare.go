package disk

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// A disk is sampled in sampleCount pieces of sampleBytes. The first leadingSamples are contiguous, because partition tables and superblocks are there.
const (
	sampleBytes    = 64 << 10
	sampleCount    = 128
	leadingSamples = 32
)

// diskSamples are the checksums of some pieces of a disk of Size bytes. 0 stands for a piece that could not be read.
type diskSamples struct {
	Size int64      `json:"size"`
	Sums []sums.Sum `json:"sums"`
}

// takeSamples reads the samples of the first size bytes of a disk from the medium.
func takeSamples(d device.Device, size int64) diskSamples {
	s, buffer := diskSamples{Size: size}, make([]byte, sampleBytes)
	pieces := (size + sampleBytes - 1) / sampleBytes
	for i := range min(pieces, sampleCount) {
		at := sampleOffset(i, size)
		b, sum := buffer[:min(sampleBytes, size-at)], sums.Sum(0)
		if readMedium(d, b, at) == nil {
			sum = sums.Of(b)
		}
		s.Sums = append(s.Sums, sum)
	}
	return s
}

// sampleOffset returns where a sample begins on a disk of size bytes.
func sampleOffset(i, size int64) int64 {
	if pieces := (size + sampleBytes - 1) / sampleBytes; pieces > sampleCount && i >= leadingSamples {
		i = leadingSamples + (i-leadingSamples)*(pieces-1-leadingSamples)/(sampleCount-1-leadingSamples)
	}
	return i * sampleBytes
}

// differing returns the samples in which a disk has other data. What cannot be read proves nothing.
func (s diskSamples) differing(d device.Device) (found []byteRange) {
	for i, now := range takeSamples(d, s.Size).Sums {
		if i >= len(s.Sums) || s.Sums[i] != now && s.Sums[i] != 0 && now != 0 {
			at := sampleOffset(int64(i), s.Size)
			found = append(found, byteRange{at, min(s.Size, at+sampleBytes)})
		}
	}
	return found
}

// readMedium reads past the page cache, and leaves nothing in it.
func readMedium(d device.Device, b []byte, at int64) error {
	device.Evict(d, at, int64(len(b)))
	_, err := d.ReadAt(b, at)
	device.Evict(d, at, int64(len(b)))
	return err
}

// compare reports whether the disks' content has changed, judged by the samples and, if all is set, by every known checksum.
func (b *Baseline) compare(ctx context.Context, p Place, head *intentlog.Head, state *intentlog.State, all bool) (changed bool, err error) {
	disks, err := p.openDisks()
	if errors.Is(err, errDeleted) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, closeAll(disks)) }()
	var damaged holes
	if err := damaged.load(p, head, false); err != nil {
		return false, err
	}
	for i, samples := range b.stored.Samples {
		if i >= len(disks) || p.Disks[i].removed() {
			continue
		}
		// Unlike a device, a file cannot be rolled back without its stamp, so a difference is damage. It needs no operator if reads detect it.
		untouchedFile := !all && i < len(b.stored.Stamps) && b.stored.Stamps[i].Ctime != 0
		for _, sample := range samples.differing(disks[i]) {
			if !untouchedFile {
				return true, nil
			}
			if covered, err := p.checksumsCover(disks[i], i, sample, head, state, &damaged); err != nil || !covered {
				return err == nil, err
			}
		}
	}
	if !all {
		return false, nil
	}
	return b.compareSums(ctx, p, join(p.Parts, disks), head, state, &damaged)
}

// checksumsCover reports whether a range of the disk with an index has a block that is listed as bad, or valid checksums for all but zeros.
func (p Place) checksumsCover(d device.Device, index int, r byteRange, head *intentlog.Head, state *intentlog.State, damaged *holes) (bool, error) {
	table, err := p.openSums(head, state)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer table.Close() // it is only read
	unreliable, known := unreliableExtents(state), make([]sums.Sum, 1)
	covered := true
	for offset := r.from; offset < r.to; offset += sums.Block {
		at, size := layout.Place(p.Parts, index, offset)
		if size == 0 || at >= head.Size {
			return false, nil
		}
		if err := table.Read(at/sums.Block, known); err != nil {
			return false, err
		}
		if _, listed := damaged.of[at/sums.Block]; listed {
			return true, nil
		}
		if known[0] != 0 && !unreliable.Has(uint32(at/Sector/int64(head.ExtentSectors))) {
			continue
		}
		data := make([]byte, min(sums.Block, r.to-offset))
		if _, err := d.ReadAt(data, offset); err != nil {
			return false, err
		}
		covered = covered && device.IsBlank(data)
	}
	return covered, nil
}

// compareSums reports whether a block differs from its checksum. It skips those known to be damaged, and those without one. But where
// the map of holes has failed, such a block may have been a hole, and so any data in it is a change.
func (b *Baseline) compareSums(ctx context.Context, p Place, data device.Device, head *intentlog.Head, state *intentlog.State, damaged *holes) (changed bool, err error) {
	file, err := p.devices().Open(filepath.Join(p.Folder, sumsFile), sums.Bytes(head.Size))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	blank, err := p.findBlankMap(p.devices().OpenReadOnly, state.Opening)
	headerFailed := errors.Is(err, sums.ErrUnreadableMap)
	if err != nil && !headerFailed && !errors.Is(err, sums.ErrStaleMap) {
		return false, errors.Join(err, file.Close())
	}
	table := p.sumsOn(file, blank)
	defer func() { err = errors.Join(err, table.Close()) }()
	defer b.checked.Store(0)

	unreliable := unreliableExtents(state)
	extent := int64(head.ExtentSectors) * Sector
	buffer, known := make([]byte, extent), make([]sums.Sum, extent/sums.Block)
	var holeEnd int64
	for x := range head.Extents {
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
		at := int64(x) * extent
		content, first := buffer[:min(extent, head.Size-at)], at/sums.Block
		want := known[:(len(content)+sums.Block-1)/sums.Block]
		b.checked.Store(at + int64(len(content)))
		if at >= holeEnd {
			holeEnd = at + SparseBytes(data, table, at, head.Size-at)
		}
		if at+int64(len(content)) <= holeEnd {
			continue
		}
		if err := table.Read(first, want); err != nil {
			return false, err
		}
		mapFailed := headerFailed || blank != nil && blank.LacksBit(first)
		if unreliable.Has(x) || slices.Max(want) == 0 && !mapFailed || readMedium(data, content, at) != nil {
			continue
		}
		for i, sum := range want {
			block := content[i*sums.Block : min(len(content), (i+1)*sums.Block)]
			differs := sum != 0 && sums.Of(block) != sum || sum == 0 && mapFailed && !device.IsBlank(block)
			if _, skip := damaged.of[first+int64(i)]; differs && !skip {
				return true, nil
			}
		}
	}
	return false, nil
}

// unreliableExtents returns the extents of a closed copy whose checksums may be out of date.
func unreliableExtents(state *intentlog.State) model.Bitmap {
	unreliable := state.Marked.Clone()
	if state.Clean {
		secured := state.Marked.Clone()
		secured.Subtract(state.Blind)
		unreliable.Subtract(secured)
	}
	return unreliable
}

// errDeleted is returned if a file that Holdfast made for a disk is gone.
var errDeleted = errors.New("the file of a disk was deleted")

// openDisks opens the disks as they are, and creates none.
func (p Place) openDisks() ([]device.Device, error) { return p.openDisksWith(p.devices().OpenToRead) }

func (p Place) openDisksWith(open func(path string) (device.Device, error)) (disks []device.Device, err error) {
	for i := range p.Disks {
		if p.Disks[i].removed() {
			disks = append(disks, nullDevice(p.Disks[i].Size))
			continue
		}
		d, err := open(p.path(&p.Disks[i]))
		if p.Disks[i].Path == "" && errors.Is(err, fs.ErrNotExist) {
			err = errDeleted
		}
		if err != nil {
			return nil, errors.Join(err, closeAll(disks))
		}
		disks = append(disks, d)
	}
	return disks, nil
}

func closeAll(disks []device.Device) (err error) {
	for _, d := range disks {
		err = errors.Join(err, d.Close())
	}
	return err
}
