package disk

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// Match says how the contents of a device compare with what a copy knows of one of its disks.
type Match uint8

// The results of Recognize.
const (
	MatchUnknown Match = iota // nothing is known that could be compared
	MatchFull                 // it has the disk's data
	MatchWeak                 // it may have that data: a few blocks are equal, and the guest may have written the others just before a crash
	MatchPartial              // it has some of that data, and was changed or is a clone
	MatchNone                 // it has other data
)

const (
	// A disk is compared in this many regions, of which the first leadingSamples are small. In each, up to sampleBytes are read.
	recognitionRegions = 256
	// regionSearchBlocks is how far into a region a block with a checksum is looked for.
	regionSearchBlocks = 16 << 10
	// blockSamples is how many blocks SampleBlocks reads: half of them at the beginning, and the others all over the disk.
	blockSamples = 32
)

// SampleBlocks returns the checksums of a few blocks in the first size bytes of a device, by offset, for Recognize. It leaves out
// those that are blank or cannot be read.
func SampleBlocks(path string, size int64) (map[int64]uint32, error) {
	d, err := device.ReadOnly.Open(path, 0)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	samples, block := map[int64]uint32{}, make([]byte, sums.Block)
	const half = blockSamples / 2
	for i := range int64(half) {
		for _, number := range []int64{i, size / sums.Block * i / half} {
			at := number * sums.Block
			if readMedium(d, block, at) == nil && !device.IsBlank(block) {
				samples[at] = uint32(sums.Of(block))
			}
		}
	}
	return samples, nil
}

// comparison counts the blocks that were compared. Blank ones that are equal say nothing, and are not counted.
type comparison struct {
	// equal and different count those whose checksum is certain to be up to date.
	equal, different int
	// The others may have been overwritten since their checksum or their sample was taken.
	uncertainEqual, staleChecksums, differentSamples int
	// Of the last two kinds, so many have what an unfinished restore writes there: data, or zeros.
	restored, restoredBlank int
}

func (c comparison) match() Match {
	const (
		manyBlocks = 256
		badBlocks  = 2 // so many differences among many equal blocks are corruption, which the other copy repairs
	)
	noneEqual := c.equal+c.uncertainEqual == 0
	// Other disks may descend from the same backup, so the restore has to account for next to all differences.
	unexplained := c.staleChecksums + c.differentSamples - c.restored - c.restoredBlank
	changedByRestore := c.restored+c.restoredBlank > 0 && unexplained <= badBlocks
	switch {
	case changedByRestore && c.uncertainEqual+c.restored > unexplained:
		return MatchFull
	case noneEqual && c.different+c.differentSamples == 0 && c.staleChecksums < manyBlocks:
		return MatchUnknown
	case noneEqual:
		return MatchNone
	case c.different > badBlocks, c.different > 0 && c.equal < manyBlocks:
		return MatchPartial
	case c.equal == 0 && c.uncertainEqual < c.differentSamples+c.staleChecksums:
		return MatchWeak
	}
	return MatchFull
}

// Contradicts reports whether the device has data that the copy has not put there.
func (m Match) Contradicts() bool { return m == MatchPartial || m == MatchNone }

// Recognize compares the device at a path with a disk of the closed copy, by up to 16 MiB of the blocks that have a checksum, and by
// earlier results of SampleBlocks, which may be nil. There need not be a copy. It does not write to the device.
func Recognize(p Place, index int, path string, samples map[int64]uint32) (Match, error) {
	d, err := device.ReadOnly.Open(path, 0)
	if err != nil {
		return MatchUnknown, err
	}
	defer d.Close()
	var c comparison
	backup := openRestoredDisk(p, index)
	defer backup.close()
	c.compareSamples(d, samples, backup)
	err = c.compareChecksums(p, index, d, backup)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, intentlog.ErrNone) || errors.Is(err, intentlog.ErrDamaged) || errors.Is(err, device.ErrSize) {
		err = nil // the copy has no checksums
	}
	return c.match(), err
}

// EqualSamples returns how many results of SampleBlocks the device at a path has. One that cannot be read has none.
func EqualSamples(path string, samples map[int64]uint32) int {
	d, err := device.ReadOnly.Open(path, 0)
	if err != nil {
		return 0
	}
	defer d.Close()
	var c comparison
	c.compareSamples(d, samples, restoredDisk{})
	return c.uncertainEqual
}

func (c *comparison) compareSamples(d device.Device, samples map[int64]uint32, backup restoredDisk) {
	block := make([]byte, sums.Block)
	for at, sum := range samples {
		switch {
		case readMedium(d, block, at) != nil:
		case sums.Of(block) == sums.Sum(sum):
			c.uncertainEqual++
		default:
			c.differentSamples++
			c.compareRestored(backup, block, at)
		}
	}
}

func (c *comparison) compareChecksums(p Place, index int, d device.Device, backup restoredDisk) error {
	p.ReplayChecksums()
	head, state, err := p.ReadIntentLog()
	if err != nil {
		return err
	}
	var damaged holes
	if err := damaged.load(p, &head, false); err != nil {
		return err
	}
	file, err := device.ReadOnly.Open(filepath.Join(p.Folder, sumsFile), sums.Bytes(head.Size))
	if err != nil {
		return err
	}
	blank, err := p.readBlankMap(device.ReadOnly.Open, state.Opening)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	table := p.sumsOn(file, blank)
	defer table.Close()

	unreliable, restoring := unreliableExtents(&state), Restoring(p)
	blocksPerExtent := int64(head.ExtentSectors) * Sector / sums.Block
	buffer := make([]byte, sampleBytes)
	for from, size := range regions(min(p.Disks[index].Size, d.Size())) {
		at, contiguous := layout.Place(p.Parts, index, from)
		blocks := min(size, contiguous, head.Size-at) / sums.Block
		known := make([]sums.Sum, max(0, min(blocks, regionSearchBlocks)))
		if err := table.Read(at/sums.Block, known); err != nil {
			return err
		}
		skipped := slices.IndexFunc(known, func(sum sums.Sum) bool { return sum != 0 && sum != blankSum })
		if skipped < 0 { // zeros can only show that it is another device
			skipped = slices.Index(known, blankSum)
		}
		if skipped < 0 {
			continue
		}
		known = known[skipped:min(len(known), skipped+sampleBytes/sums.Block)]
		if readMedium(d, buffer[:len(known)*sums.Block], from+int64(skipped)*sums.Block) != nil {
			continue
		}
		for i, sum := range known {
			number, block := at/sums.Block+int64(skipped+i), buffer[i*sums.Block:][:sums.Block]
			_, isDamaged := damaged.of[number]
			certain := !isDamaged && !restoring && !unreliable.Has(uint32(number/blocksPerExtent))
			switch equal := sums.Of(block) == sum; {
			case sum == 0, equal && device.IsBlank(block):
			case equal && certain:
				c.equal++
			case equal:
				c.uncertainEqual++
			case certain:
				c.different++
			case sum == blankSum && !restoring: // the guest may have filled it, and on a new disk no equal block could outweigh that
			default:
				c.staleChecksums++
				c.compareRestored(backup, block, from+int64(skipped+i)*sums.Block)
			}
		}
	}
	return nil
}

func (c *comparison) compareRestored(backup restoredDisk, block []byte, offset int64) {
	switch {
	case !backup.has(block, offset):
	case device.IsBlank(block):
		c.restoredBlank++
	default:
		c.restored++
	}
}

// restoredDisk is what an unfinished restore writes to one disk. The copy's checksums know nothing of that yet.
type restoredDisk struct {
	stage device.Device // nil if there is none, or it cannot be read
	parts []layout.Part
	index int
}

func openRestoredDisk(p Place, index int) restoredDisk {
	for _, name := range []string{writingFile, restoredFile} {
		if stage, err := device.ReadOnly.Open(filepath.Join(p.Folder, name), 0); err == nil {
			return restoredDisk{stage: stage, parts: p.Parts, index: index}
		}
	}
	return restoredDisk{}
}

func (r restoredDisk) close() {
	if r.stage != nil {
		_ = r.stage.Close() // it was only read
	}
}

func (r restoredDisk) has(block []byte, offset int64) bool {
	if r.stage == nil {
		return false
	}
	at, contiguous := layout.Place(r.parts, r.index, offset)
	if min(contiguous, r.stage.Size()-at) < int64(len(block)) {
		return false
	}
	staged := make([]byte, len(block))
	_, err := r.stage.ReadAt(staged, at)
	return err == nil && bytes.Equal(staged, block)
}

// regions divides a disk of so many bytes, and yields the offset and size of each region.
func regions(size int64) func(yield func(from, size int64) bool) {
	large := (size/(recognitionRegions-leadingSamples)/sampleBytes + 1) * sampleBytes
	return func(yield func(from, size int64) bool) {
		for from, step := int64(0), int64(sampleBytes); from < size; from += step {
			if from >= leadingSamples*sampleBytes {
				step = large
			}
			if !yield(from, min(step, size-from)) {
				return
			}
		}
	}
}
