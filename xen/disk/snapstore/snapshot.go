package snapstore

import (
	"errors"
	"fmt"
	"io/fs"

	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// Snapshot is an open snapshot, and a Source. What is read from it is verified. What is reflinked takes its checksums along.
type Snapshot struct {
	Manifest
	disks  []openDisk
	record *record
}

type openDisk struct {
	*disk.Closed
	data, checksums device.Device
}

// Open opens a snapshot, for any number of readers at once. It wraps fs.ErrNotExist if that is missing or incomplete.
func (s *Store) Open(id string) (*Snapshot, error) {
	m, err := s.find(id)
	if err != nil {
		return nil, err
	}
	opened := &Snapshot{Manifest: m, record: s.recordOf(&m)}
	for _, d := range m.Disks {
		data, checksums, err := openPair(s.Path(&m), d, s.files.OpenReadOnly)
		if err != nil {
			return nil, errors.Join(err, opened.Close())
		}
		opened.disks = append(opened.disks, openDisk{disk.NewClosed(data, checksums), data, checksums})
	}
	return opened, nil
}

// OpenAll opens those of a VM's snapshots that it can, for a caller who can do without the others.
func (s *Store) OpenAll(vm claim.Owner) (snapshots []*Snapshot) {
	all, _ := s.List()
	for _, m := range all {
		if m.Owner != vm {
			continue
		}
		if opened, err := s.Open(m.ID); err == nil {
			snapshots = append(snapshots, opened)
		}
	}
	return snapshots
}

func (s *Store) find(id string) (Manifest, error) {
	paths, err := s.paths("-" + id)
	if err != nil {
		return Manifest{}, err
	}
	if len(paths) == 0 {
		return Manifest{}, fmt.Errorf("open snapshot %s in %s: %w", id, s.folder, fs.ErrNotExist)
	}
	return s.inspect(paths[0])
}

// ReadAt reads whole blocks of a disk, and records a failure as damage. It wraps disk.ErrWrong if the data does not match its checksums.
func (s *Snapshot) ReadAt(index int, b []byte, offset int64) error {
	span := Span{Disk: index, Offset: offset, Size: int64(len(b))}
	stored, err := s.storedSums(span)
	if err == nil {
		_, err = s.disks[index].data.ReadAt(b, offset)
	}
	for i := 0; i < len(stored) && err == nil; i++ {
		if stored[i] != 0 && stored[i] != sums.Of(BlockOf(b, i)) {
			err = fmt.Errorf("%w in %s", disk.ErrWrong, archive.DescribeRange(s.Disks[index].Name, offset+int64(i)*sums.Block, int64(len(BlockOf(b, i)))))
		}
	}
	if err != nil {
		s.noteDamage(span)
	}
	return err
}

// ReadUnverified is for a caller who has the checksum of the data that it wants.
func (s *Snapshot) ReadUnverified(index int, b []byte, offset int64) error {
	_, err := s.disks[index].data.ReadAt(b, offset)
	return err
}

// noteDamage leaves it to a Checker to find out which blocks are bad.
func (s *Snapshot) noteDamage(span Span) {
	s.record.change(func(h *Health) {
		for piece := s.pieceAt(span.Disk, span.Offset); piece <= s.pieceAt(span.Disk, span.Offset+span.Size-1); piece++ {
			h.Damaged = withPiece(h.Damaged, piece, true)
		}
	})
}

// Fill implements Source.
func (s *Snapshot) Fill(p *Piece) error {
	if p.Skip(s.SparseBytes(p.Disk, p.Offset)) {
		return nil
	}
	return p.Take(diskReader{s.disks[p.Disk].Closed, s, p.Disk}, p.Offset)
}

// diskReader is a Reader that reads with Snapshot.ReadAt.
type diskReader struct {
	*disk.Closed
	snapshot *Snapshot
	index    int
}

func (r diskReader) ReadAt(b []byte, at int64) (int, error) {
	if err := r.snapshot.ReadAt(r.index, b, at); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (r diskReader) Digests(first int64, into []sums.Sum) error {
	return r.snapshot.readDigests(r.index, first, into)
}

// Finish implements Source.
func (s *Snapshot) Finish() error { return nil }

// Close closes the files.
func (s *Snapshot) Close() (err error) {
	for _, d := range s.disks {
		err = errors.Join(err, d.Close())
	}
	return err
}
