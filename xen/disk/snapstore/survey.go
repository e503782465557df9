package snapstore

import (
	"errors"
	"slices"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// PieceBlocks is how many blocks a piece has at most.
const PieceBlocks = PieceBytes / sums.Block

// Span is a range of a disk, in bytes. It begins with a block, and is no larger than a piece.
type Span struct {
	Disk         int
	Offset, Size int64
}

// Blocks returns how many it has. The last one of a disk may be short.
func (s Span) Blocks() int { return int((s.Size + sums.Block - 1) / sums.Block) }

// BlockOf returns one block of some data.
func BlockOf(data []byte, i int) []byte { return data[i*sums.Block : min(len(data), (i+1)*sums.Block)] }

func piecesIn(bytes int64) int { return int((bytes + PieceBytes - 1) / PieceBytes) }

func (m *Manifest) pieces() int { return m.pieceAt(len(m.Disks), 0) }

// pieceAt returns the number of the piece with a byte of a disk.
func (m *Manifest) pieceAt(disk int, offset int64) int {
	piece := int(offset / PieceBytes)
	for _, d := range m.Disks[:disk] {
		piece += piecesIn(d.Size)
	}
	return piece
}

// spanOf is the inverse of pieceAt.
func (m *Manifest) spanOf(piece int) Span {
	disk := 0
	for ; piece >= piecesIn(m.Disks[disk].Size); disk++ {
		piece -= piecesIn(m.Disks[disk].Size)
	}
	offset := int64(piece) * PieceBytes
	return Span{Disk: disk, Offset: offset, Size: min(PieceBytes, m.Disks[disk].Size-offset)}
}

func (m *Manifest) describe(piece int) string {
	span := m.spanOf(piece)
	return "within " + archive.DescribeRange(m.Disks[span.Disk].Name, span.Offset, span.Size)
}

// BlockSums is the state of one block on one host.
type BlockSums struct {
	Stored sums.Sum // 0: it has no checksum
	Actual sums.Sum // that of its data; 0: the data or its checksum cannot be read
}

func (b BlockSums) verified() bool { return b.Stored != 0 && b.Stored == b.Actual }

func (b BlockSums) unsummed() bool { return b.Stored == 0 && b.Actual != 0 }

func (b BlockSums) bad() bool { return !b.verified() && !b.unsummed() }

// Survey reads a span from the medium into data, which has its size, and returns the state of each block. The blocks are valid also
// with an error, which says that their checksums cannot be read.
func (s *Snapshot) Survey(span Span, data []byte) ([]BlockSums, error) {
	s.flushOnce()
	d, blocks := s.disks[span.Disk], make([]BlockSums, span.Blocks())
	device.Evict(d.checksums, sums.Bytes(span.Offset), sums.Bytes(PieceBytes))
	stored, err := s.storedSums(span)
	if err != nil {
		return blocks, err
	}
	hole := s.isHole(span)
	device.Evict(d.data, span.Offset, span.Size)
	defer device.Evict(d.data, span.Offset, span.Size) // dom0 has better uses for its cache
	_, unreadable := d.data.ReadAt(data, span.Offset)
	for i := range blocks {
		blocks[i].Stored = stored[i]
		if unreadable != nil {
			if _, err := d.data.ReadAt(BlockOf(data, i), span.Offset+int64(i)*sums.Block); err != nil {
				continue
			}
		}
		blocks[i].Actual = sums.Of(BlockOf(data, i))
		if hole {
			blocks[i].Stored = blocks[i].Actual
		}
	}
	return blocks, nil
}

// flushOnce completes a repair during which an earlier daemon was killed. Its blocks may be only in the kernel's cache, from which they
// cannot be evicted, and would hide the bad ones on the medium. A block that cannot be flushed is read from the medium next.
func (s *Snapshot) flushOnce() {
	if s.record.flushed.Load() {
		return
	}
	var err error
	for _, d := range s.disks {
		err = errors.Join(err, d.data.Sync(), d.checksums.Sync())
	}
	s.record.flushed.Store(err == nil)
}

// storedSums caches nothing, because a repair writes through another handle.
func (s *Snapshot) storedSums(span Span) ([]sums.Sum, error) {
	stored := make([]sums.Sum, span.Blocks())
	return stored, sums.ReadFrom(s.disks[span.Disk].checksums, span.Offset/sums.Block, stored)
}

// isHole reports whether a span has no blocks that could decay. It needs no checksums then.
func (s *Snapshot) isHole(span Span) bool { return s.disks[span.Disk].Sparse(span.Offset, span.Size) }

// SparseBytes is disk.Copy.SparseBytes for the rest of a disk.
func (s *Snapshot) SparseBytes(disk int, offset int64) int64 {
	return s.disks[disk].SparseBytes(offset, s.Disks[disk].Size-offset)
}

func (s *Snapshot) lacksSums(span Span) bool {
	stored, err := s.storedSums(span)
	return err != nil || slices.Contains(stored, 0)
}
