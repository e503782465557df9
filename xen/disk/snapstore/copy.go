package snapstore

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// syncBytes is how much is written between two flushes. A larger backlog would hold up the flushes of running guests.
const syncBytes = 32 << 20

// Source is the disks of a VM, such as a volume.Image or a Snapshot.
type Source interface {
	// Fill gives a piece its content. It may shorten the piece first, or skip a hole. The pieces come in order, each once.
	Fill(p *Piece) error
	// Finish follows the last piece, and returns why the pieces must not be used, or nil.
	Finish() error
}

// Target is where one disk is copied to.
type Target struct {
	// Data must read as zeros. nil: the disk is left out.
	Data device.Device
	// Sums gets the checksums at the positions of the data, as far as they are known. nil: the data is verified instead.
	Sums *sums.Sums
	// Parts say where the disk with the index Disk lies in Data. nil: Data is the disk itself.
	Parts []layout.Part
	Disk  int

	digests *sums.Sums // like Sums; only a snapshot has them
}

// Options has the optional callbacks of a copy.
type Options struct {
	Progress func(percent uint32)
	// Room is asked before data is written that could not be reflinked. Its error ends the copy.
	Room func(bytes int64) error
	// Verify has the data verified even for a target that keeps checksums.
	Verify bool
}

// Copy copies each disk of a source to the target with its index, durably. It reflinks what it can, and writes no zeros.
func Copy(ctx context.Context, from Source, disks []archive.Disk, to []Target, o Options) error {
	c := copier{Options: o, from: from}
	for i, d := range disks {
		if to[i].Data != nil {
			c.total += d.Size
		}
	}
	c.buffer = make([]byte, min(c.total, PieceBytes))
	for i, d := range disks {
		if to[i].Data == nil {
			continue
		}
		if err := c.copyDisk(ctx, i, d, to[i]); err != nil {
			return fmt.Errorf("copy disk %s: %w", d.Name, err)
		}
	}
	return from.Finish()
}

type copier struct {
	Options
	from   Source
	buffer []byte

	done, total, unsynced int64 // bytes
}

func (c *copier) copyDisk(ctx context.Context, index int, d archive.Disk, to Target) error {
	size := d.Size
	for offset := int64(0); offset < size; {
		at, contiguous := offset, to.Data.Size()-offset
		if to.Parts != nil {
			at, contiguous = layout.Place(to.Parts, to.Disk, offset)
		}
		if contiguous <= 0 {
			return fmt.Errorf("its target ends after %d bytes of %d", offset, size)
		}
		p := &Piece{Disk: index, Offset: offset, Size: PieceBytes, Rest: size - offset, to: to, at: at, buffer: c.buffer}
		p.name, p.mustVerify = d.Name, to.Sums == nil || c.Verify
		p.Shorten(min(contiguous, size-offset))
		if err := cmp.Or(c.from.Fill(p), context.Cause(ctx)); err != nil {
			return err
		}
		if err := c.store(p); err != nil {
			return err
		}
		offset += p.Size
		before := 100 * c.done / c.total
		c.done += p.Size
		if percent := 100 * c.done / c.total; c.Progress != nil && percent != before {
			c.Progress(uint32(percent))
		}
	}
	if err := to.Data.Sync(); err != nil || to.Sums == nil {
		return err
	}
	if err := to.Sums.Sync(); err != nil || to.digests == nil {
		return err
	}
	return to.digests.Sync()
}

// store writes what the target still lacks of a piece.
func (c *copier) store(p *Piece) error {
	bytes := int64(len(p.unwritten)) * Chunk
	if c.Room != nil && bytes > 0 {
		if err := c.Room(bytes); err != nil {
			return err
		}
	}
	for _, in := range p.unwritten {
		if _, err := p.to.Data.WriteAt(p.chunk(in), p.at+in); err != nil {
			return err
		}
	}
	if p.to.Sums != nil {
		if err := p.to.Sums.Write(p.at/sums.Block, p.sums); err != nil {
			return err
		}
	}
	if p.digests != nil {
		if err := p.to.digests.Write(p.at/sums.Block, p.digests); err != nil {
			return err
		}
	}
	if p.mustVerify && !p.verified {
		if err := p.verify(); err != nil {
			return err
		}
	}
	if c.unsynced += bytes; c.unsynced < syncBytes {
		return nil
	}
	c.unsynced = 0
	return p.to.Data.Sync()
}
