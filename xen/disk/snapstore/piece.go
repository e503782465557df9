package snapstore

import (
	"errors"
	"io"

	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
	"holdfast/xen/disk/view"
)

const (
	// PieceBytes is the most that is copied at once. It bounds how long a reflink locks a guest's disk: for 1,024 extents at worst.
	PieceBytes = 4 << 20
	// Chunk is the unit in which parts of a piece are replaced. Every piece begins at a multiple of it.
	Chunk = view.Chunk
)

// Reader is data with checksums, as disk.Closed has them.
type Reader interface {
	io.ReaderAt
	Sparse(at, size int64) bool
	SparseBytes(at, size int64) int64
	CloneTo(to device.Device, toAt, at, size int64) ([]sums.Sum, error)
	Digests(first int64, into []sums.Sum) error
}

// Piece is a range of a disk on its way to a target. Its methods reflink at once, but leave writes until Source.Fill has returned, so
// that a slow target does not hold up the source.
type Piece struct {
	Disk         int
	Offset, Size int64 // bytes
	// Rest is the most that Skip takes.
	Rest int64

	name      string // of the disk
	to        Target
	at        int64 // the position in the target
	buffer    []byte
	unwritten []int64    // the positions in buffer of the chunks that the target lacks
	sums      []sums.Sum // of the whole blocks; nil: those of the target stay
	digests   []sums.Sum // like sums, if the target keeps them

	mustVerify, reflinked bool
	verified              bool // the target has all of it, and that matches sums
}

// Shorten limits the size. A partial chunk at the end of a disk becomes a piece of its own, because it may not be fit for a reflink.
func (p *Piece) Shorten(size int64) {
	p.Rest = min(p.Rest, size)
	if p.Size = min(p.Size, size); p.Size > Chunk {
		p.Size -= p.Size % Chunk
	}
}

// Skip makes the piece cover the whole pieces among n bytes, and leaves the target as it is there. It reports whether there are any.
func (p *Piece) Skip(n int64) bool {
	if n = min(n, p.Rest) / PieceBytes * PieceBytes; n > 0 {
		p.Size = n
	}
	return n > 0
}

// TargetHole returns for how many bytes from the piece's beginning on the target is known to have no data.
func (p *Piece) TargetHole() int64 {
	if p.to.Sums == nil {
		return 0
	}
	return disk.SparseBytes(p.to.Data, p.to.Sums, p.at, p.Rest)
}

// Take fills the piece from a position of a reader on.
func (p *Piece) Take(from Reader, at int64) (err error) {
	if from.Sparse(at, p.Size) {
		return nil
	}
	if p.sums, err = from.CloneTo(p.to.Data, p.at, at, p.Size); !errors.Is(err, errors.ErrUnsupported) {
		p.reflinked = err == nil
		p.takeDigests(from, at)
		return err
	}
	if _, err := from.ReadAt(p.buffer[:p.Size], at); err != nil {
		return err
	}
	for in := int64(0); in < p.Size; in += Chunk {
		p.sum(in)
		if !device.IsBlank(p.chunk(in)) {
			p.unwritten = append(p.unwritten, in)
		}
	}
	return nil
}

// takeDigests follows a reflink. Only repairs need digests, so those that cannot be read are left out.
func (p *Piece) takeDigests(from Reader, at int64) {
	if p.to.digests == nil || len(p.sums) == 0 {
		return
	}
	p.digests = make([]sums.Sum, len(p.sums))
	err := from.Digests(at/sums.Block, p.digests)
	for i, sum := range p.sums {
		if sum == 0 || err != nil { // a crash voids a digest with its checksum
			p.digests[i] = 0
		}
	}
}

// Present returns what the target has of the piece, and makes its checksums anew from that.
func (p *Piece) Present() ([]byte, error) {
	if _, err := p.to.Data.ReadAt(p.buffer[:p.Size], p.at); err != nil {
		return nil, err
	}
	for in := int64(0); in < p.Size; in += Chunk {
		p.sum(in)
	}
	return p.buffer[:p.Size], nil
}

// Replace reads other content for the chunk at a position in the piece.
func (p *Piece) Replace(in int64, from io.Reader) error {
	if _, err := io.ReadFull(from, p.chunk(in)); err != nil {
		return err
	}
	p.sum(in)
	p.unwritten, p.verified = append(p.unwritten, in), false
	return nil
}

func (p *Piece) chunk(in int64) []byte { return p.buffer[in:min(in+Chunk, p.Size)] }

// sum makes the checksums of a chunk. A partial block gets none: in a copy, its checksum depends on whether another disk follows.
func (p *Piece) sum(in int64) {
	if p.sums == nil {
		p.sums = make([]sums.Sum, p.Size/sums.Block)
	}
	if p.digests == nil && p.to.digests != nil {
		p.digests = make([]sums.Sum, len(p.sums))
	}
	for at := in; at+sums.Block <= min(in+Chunk, p.Size); at += sums.Block {
		i, block := at/sums.Block, p.buffer[at:][:sums.Block]
		p.sums[i] = sums.Of(block)
		if p.digests != nil {
			p.digests[i] = disk.Digest(p.sums[i], block)
		}
	}
}
