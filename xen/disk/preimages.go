package disk

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"holdfast/xen/disk/sums"
)

const (
	// preimageBytes is the size of an entry: a block's number, and its digest or else its checksum.
	preimageBytes = 8 + 4
	// mostPreimages bounds the entries of one journal. They cover 256 MiB of writes.
	mostPreimages = 1 << 16
)

// Preimages say what the blocks that a journal writes to outside disks contained when it was sealed. The table of checksums cannot say
// that after a power cut, because its newest part was in memory. See BeforeReplay.
type Preimages []byte

// AddPreimages adds the blocks of a write that is about to be sealed, as far as they have a valid checksum. It reads no data.
func (c *Copy) AddPreimages(p Preimages, sector uint64, sectors uint32) (Preimages, error) {
	s, begin, end := c.span(int64(sector)*Sector, int(sectors)*Sector)
	if len(p) >= mostPreimages*preimageBytes || !c.isOutside(begin) && !c.isOutside(end-1) {
		return p, nil
	}
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return nil, err
	}
	bad := c.holes.within(s)
	for i, sum := range known {
		number := s.first + int64(i)
		_, isBad := bad[number]
		isValid := sum != 0 && !isBad && !c.isBlind(uint32(number/c.extentBlocks()))
		isDoubtful := digests[i] != 0 && !belongsTo(digests[i], sum) // the referee may replace it
		mayGrow := (number+1)*sums.Block > c.head.Size
		if !isValid || isDoubtful || mayGrow {
			continue
		}
		p = binary.LittleEndian.AppendUint64(p, uint64(number))
		p = binary.LittleEndian.AppendUint32(p, uint32(cmp.Or(digests[i], sum)))
	}
	return p, nil
}

// Encode returns the stored form, which is empty if p is. Its CRC continues that of the journal, so it fits no other one.
func (p Preimages) Encode(journalSum uint32) []byte {
	if len(p) == 0 {
		return nil
	}
	return binary.LittleEndian.AppendUint32(slices.Clip(p), crc32.Update(journalSum, table, p))
}

// DecodePreimages is the inverse of Encode. It returns none for bytes that are damaged, or belong to another journal.
func DecodePreimages(stored []byte, journalSum uint32) Preimages {
	if len(stored)%preimageBytes != crc32.Size {
		return nil
	}
	p, sum := stored[:len(stored)-crc32.Size], stored[len(stored)-crc32.Size:]
	if crc32.Update(journalSum, table, p) != binary.LittleEndian.Uint32(sum) {
		return nil
	}
	return p
}

// byBlock returns them as hints.
func (p Preimages) byBlock() map[int64]sums.Sum {
	hints := make(map[int64]sums.Sum, len(p)/preimageBytes)
	for entry := range slices.Chunk(p, preimageBytes) {
		hints[int64(binary.LittleEndian.Uint64(entry))] = sums.Sum(binary.LittleEndian.Uint32(entry[8:]))
	}
	return hints
}
