package volume

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/snapstore"
)

// Basis is this host's copy as the starting point for a snapshot that another host has. It is a snapstore.Source that shows no single
// instant, and leaves out what it cannot read. Its methods are not for the loop.
type Basis struct {
	backgroundReader
	geometry
	baseline *disk.Baseline
	tracker  *Tracker
	indexes  []int        // of the VM's disk for each of the snapshot's, or -1
	suspect  model.Bitmap // extents that may differ from the snapshot
	unsure   bool         // all of them may
}

// OpenBasis returns the basis for a snapshot with some disks, or nil if this host has no usable copy. It is not for the loop.
func (v *Volume) OpenBasis(ctx context.Context, disks []archive.Disk) (*Basis, error) {
	b := &Basis{backgroundReader: backgroundReader{v: v}}
	v.Wait() // the copy may be opening or closing
	err := v.node.Do(func() { b.open, b.baseline, b.geometry = v.copy.open, v.offline.baseline, v.geometry })
	if err != nil || b.open == nil && b.baseline == nil {
		return nil, err
	}
	if b.open == nil {
		if b.closed, err = v.openClosed(ctx, b.baseline); err != nil {
			return nil, ctx.Err() // the other host sends everything
		}
		pending, err := v.held.writes.Pending(b.baseline.Made)
		b.unsure = pending || err != nil || disk.Restoring(v.placeFor(b.geometry))
	}
	for _, wanted := range disks {
		b.indexes = append(b.indexes, b.diskNamed(wanted.Name))
	}
	if err := v.node.Do(func() { b.tracker = b.track() }); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	// At level ft an extent can leave the write intent while a write to it is still held.
	<-addJob(v.held.queue, func() { b.suspect = v.held.writes.Extents(b.head) })
	return b, nil
}

// place is layout.Place for a piece, which it shortens to one part. found is false if the VM no longer has that range.
func (b *Basis) place(p *snapstore.Piece) (at int64, found bool) {
	at, contiguous := layout.Place(b.parts, b.indexes[p.Disk], p.Offset)
	if contiguous < min(p.Size, snapstore.Chunk) {
		return 0, false
	}
	p.Shorten(contiguous)
	return at, true
}

func (b *Basis) extentAt(at int64) uint32 {
	return uint32(at / disk.Sector / int64(b.head.ExtentSectors))
}

// Fill implements snapstore.Source. It fails once the copy has been closed or opened.
func (b *Basis) Fill(p *snapstore.Piece) error {
	var same bool
	if err := b.v.node.Do(func() { same = b.v.offline.baseline == b.baseline }); err != nil || !same {
		return cmp.Or(err, errGuestLeft)
	}
	at, found := b.place(p)
	if !found {
		return nil
	}
	return b.read(func(from snapstore.Reader) error {
		if !p.Skip(from.SparseBytes(at, p.Rest)) && p.Take(from, at) != nil {
			for x := b.extentAt(at); x <= b.extentAt(at+p.Size-1); x++ {
				b.suspect.Set(x)
			}
		}
		return nil
	})
}

// Finish implements snapstore.Source.
func (b *Basis) Finish() error {
	b.unsure = b.unsure || b.checkDurable() != nil || b.closed != nil && !b.closed.Unchanged()
	return nil
}

// Suspects returns a function that reports whether a piece may differ from the snapshot, and shortens it to where that changes. theirs
// is the other host's Intent from the snapshot's instant until after Finish, or nil. Package snapshots has the argument.
func (b *Basis) Suspects(theirs *Intent) func(*snapstore.Piece) bool {
	ours := b.tracker.Intent()
	if b.unsure || ours == nil || theirs == nil || !ours.comparable(theirs) || !slices.Equal(ours.Parts, b.parts) {
		return func(*snapstore.Piece) bool { return true }
	}
	b.suspect.Union(ours.Extents)
	b.suspect.Union(theirs.Extents)
	return func(p *snapstore.Piece) bool {
		at, found := b.place(p)
		if !found {
			return true
		}
		suspect := b.suspect.Has(b.extentAt(at))
		for in := int64(0); in < p.Size; in += snapstore.Chunk {
			if b.suspect.Has(b.extentAt(at+in)) != suspect {
				p.Shorten(in)
			}
		}
		return suspect
	}
}

// ClosedSince reports whether the copy has stayed as it was in a generation in which the VM was off. It follows Finish.
func (b *Basis) ClosedSince(gen model.Gen) bool {
	var same bool
	err := b.v.node.Do(func() { same = b.v.env.Config().Gen == gen })
	return err == nil && same && b.closed != nil && !b.unsure
}

// Close ends the reading. Suspects and ClosedSince may still be called.
func (b *Basis) Close() error { return b.closeDisks() }
