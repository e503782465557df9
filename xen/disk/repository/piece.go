package repository

import (
	"context"
	"math/bits"
	"slices"

	"holdfast/xen/disk/sums"
)

// A small write changes little of its piece. So a piece consists of a base, which is all of it as it once was, and perhaps of a patch
// with the blocks that differ from that base. A later patch replaces the earlier one, so no piece needs more than two objects.

const (
	pieceBlocks = 8
	blockBytes  = PieceBytes / pieceBlocks
)

// blockHashes has the first bytes of the keyed hash of each block of an object, and zeros for those beyond its end.
type blockHashes [pieceBlocks][8]byte

// piece is an entry of a page. The zero value stands for zeros.
type piece struct {
	Base, Patch ref
	// Patched has a bit for each block that is in Patch.
	Patched uint8
	// Blocks are those of Base.
	Blocks blockHashes
	// Fingerprint is the sums.Fingerprint of the whole piece.
	Fingerprint uint64
}

// storePiece stores some data that is not zeros. old is what the parent has in its place.
func (w *Writer) storePiece(ctx context.Context, s *scratch, data []byte, old piece) (now piece, err error) {
	key := w.repository.Keys[0]
	hash, blocks := key.hash(data)
	var differing uint8
	for i := range blocks {
		if blocks[i] != old.Blocks[i] {
			differing |= 1 << i
		}
	}
	hasBase := !old.Base.isZeros() && w.inventory.has(old.Base)
	if !hasBase || differing == 0 || len(data) < PieceBytes || bits.OnesCount8(differing) > pieceBlocks/2 {
		now = piece{Blocks: blocks, Fingerprint: sums.Fingerprint(data)}
		now.Base, err = w.store(ctx, s, data, hash, old.Base)
		return now, err
	}
	now = piece{Base: old.Base, Blocks: old.Blocks, Patched: differing, Fingerprint: sums.Fingerprint(data)}
	patch := slices.Concat(patchedBlocks(data, differing)...)
	hash, _ = key.hash(patch)
	now.Patch, err = w.store(ctx, s, patch, hash, old.Patch)
	return now, err
}

// patchedBlocks returns some blocks of a whole piece.
func patchedBlocks(data []byte, patched uint8) (blocks [][]byte) {
	for i := range pieceBlocks {
		if patched&(1<<i) != 0 {
			blocks = append(blocks, data[i*blockBytes:][:blockBytes])
		}
	}
	return blocks
}

// readPiece returns the verified content of a piece that is not zeros, which belongs to s.
func (b *Backup) readPiece(ctx context.Context, s *scratch, disk int, offset int64, p piece) ([]byte, error) {
	data, err := b.read(ctx, s, p.Base)
	if err == nil && p.Patched != 0 {
		data = append(data, make([]byte, max(0, PieceBytes-len(data)))...) // the disk may have grown since the base
		err = b.applyPatch(ctx, data, p)
	}
	if err == nil && int64(len(data)) != min(PieceBytes, b.manifest.Disks[disk].Size-offset) {
		err = ErrDamaged
	}
	return data, b.explain(err, disk, offset)
}

func (b *Backup) applyPatch(ctx context.Context, data []byte, p piece) error {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	patch, err := b.read(ctx, s, p.Patch)
	if err != nil {
		return err
	}
	blocks := patchedBlocks(data, p.Patched)
	if len(patch) != len(blocks)*blockBytes {
		return ErrDamaged
	}
	for i, block := range blocks {
		copy(block, patch[i*blockBytes:])
	}
	return nil
}
