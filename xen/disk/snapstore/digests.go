package snapstore

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

func (s *Snapshot) digestsPath(index int) string {
	return filepath.Join(s.record.store.Path(&s.Manifest), s.Disks[index].Name+digestsSuffix)
}

// readDigests fails for a snapshot of an earlier release, until a Checker has been there.
func (s *Snapshot) readDigests(index int, first int64, into []sums.Sum) error {
	file, err := s.record.store.files.OpenReadOnly(s.digestsPath(index), sums.Bytes(s.Disks[index].Size))
	if err != nil {
		return err
	}
	defer file.Close() // it is only read
	return sums.ReadFrom(file, first, into)
}

func (s *Snapshot) lacksDigests(span Span) bool {
	digests := make([]sums.Sum, span.Blocks())
	return s.readDigests(span.Disk, span.Offset/sums.Block, digests) != nil || slices.Contains(digests, 0)
}

// identifies reports whether a digest is known, and was made for the block that has a checksum.
func identifies(digest, sum sums.Sum) bool { return disk.NewBadBlock(0, sum, digest).Digest != 0 }

// completeDigests stores the missing digests of those blocks of a piece that match their checksums.
func (s *Snapshot) completeDigests(span Span, data []byte, blocks []BlockSums) error {
	store, path, size := s.record.store, s.digestsPath(span.Disk), sums.Bytes(s.Disks[span.Disk].Size)
	first, digests := span.Offset/sums.Block, make([]sums.Sum, len(blocks))
	open := store.openToRepair
	var err error
	if errors.Is(checkSize(path, size), fs.ErrNotExist) {
		open = store.createSparse
		err = store.files.Remove(path) // an interrupted attempt may have left an empty file
	} else {
		err = s.readDigests(span.Disk, first, digests)
	}
	if err != nil {
		return err
	}
	added := false
	for i, b := range blocks {
		if b.verified() && !identifies(digests[i], b.Stored) {
			digests[i], added = disk.Digest(b.Stored, BlockOf(data, i)), true
		}
	}
	if !added {
		return nil
	}
	file, err := open(path, size)
	if err != nil {
		return err
	}
	table := sums.New(file)
	return errors.Join(table.Write(first, digests), table.Sync(), table.Close())
}
