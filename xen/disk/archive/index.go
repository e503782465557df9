package archive

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sort"
)

// Index reads any part of an archive's disks. It cannot verify the checksum, which covers the whole file. Any goroutine may use it.
type Index struct {
	Manifest Manifest

	file io.ReaderAt
	runs [][]run // of each disk, sorted by offset
}

// run is members of one size that follow each other in the file and on their disk. Merging them keeps the index of terabytes small.
type run struct {
	offset      int64 // on the disk
	position    int64 // in the file, of the first member's data
	memberBytes int64
	members     int64
}

func (r run) end() int64 { return r.offset + r.members*r.memberBytes }

// stride is the distance in the file from one member to the next: its padded data, and a header.
func (r run) stride() int64 { return (r.memberBytes+sector-1)/sector*sector + sector }

// NewIndex reads the header of each member of a file of size bytes. Its errors are those of NewReader, or that of ctx.
func NewIndex(ctx context.Context, file io.ReaderAt, size int64) (*Index, error) {
	manifest, err := Inspect(io.NewSectionReader(file, 0, size))
	if err != nil {
		return nil, err
	}
	index := &Index{Manifest: manifest, file: file, runs: make([][]run, len(manifest.Disks))}
	if err := index.scan(ctx, size); err != nil {
		return nil, err
	}
	for disk, runs := range index.runs {
		slices.SortFunc(runs, func(a, b run) int { return cmp.Compare(a.offset, b.offset) })
		for i := 1; i < len(runs); i++ {
			if runs[i].offset < runs[i-1].end() {
				return nil, fmt.Errorf("%w: it has byte %d of %s twice", ErrDamaged, runs[i].offset, manifest.Disks[disk].Name)
			}
		}
	}
	return index, nil
}

func (x *Index) scan(ctx context.Context, size int64) error {
	file := io.NewSectionReader(x.file, 0, size)
	members := tar.NewReader(file)
	if _, err := members.Next(); err != nil { // the manifest
		return err
	}
	for ctx.Err() == nil {
		h, err := members.Next()
		if err == io.EOF || err == io.ErrUnexpectedEOF || err == tar.ErrHeader {
			return fmt.Errorf("%w: the header of a member is missing or invalid", ErrDamaged)
		} else if err != nil {
			return err
		}
		position, _ := file.Seek(0, io.SeekCurrent) // that cannot fail
		if h.Name == checksumName && position == size-trailerSize+sector {
			return x.Manifest.validateLost()
		}
		disk, offset, valid := x.Manifest.locate(h)
		if !valid {
			return fmt.Errorf("%w: its member %q of %d bytes belongs to no disk", ErrDamaged, h.Name, h.Size)
		}
		if x.Manifest.noteLost(h, disk, offset); h.Size > 0 {
			x.runs[disk] = appendMember(x.runs[disk], run{offset: offset, position: position, memberBytes: h.Size, members: 1})
		}
	}
	return context.Cause(ctx)
}

func appendMember(runs []run, member run) []run {
	if len(runs) > 0 {
		last := &runs[len(runs)-1]
		follows := member.offset == last.end() && member.position == last.position+last.members*last.stride()
		if follows && member.memberBytes == last.memberBytes {
			last.members++
			return runs
		}
	}
	return append(runs, member)
}

// ReadAt fills b from a disk, given by its index in the manifest.
func (x *Index) ReadAt(disk int, b []byte, offset int64) error {
	end := offset + int64(len(b))
	if d := x.Manifest.Disks[disk]; offset < 0 || end > d.Size {
		return fmt.Errorf("%d bytes at %d are outside disk %s", len(b), offset, d.Name)
	}
	clear(b)
	runs := x.runs[disk]
	first := sort.Search(len(runs), func(i int) bool { return runs[i].end() > offset })
	for _, r := range runs[first:] {
		if r.offset >= end {
			break
		}
		for at := max(offset, r.offset); at < min(end, r.end()); {
			member, within := (at-r.offset)/r.memberBytes, (at-r.offset)%r.memberBytes
			part := b[at-offset:][:min(end-at, r.memberBytes-within)]
			if _, err := x.file.ReadAt(part, r.position+member*r.stride()+within); err != nil {
				return fmt.Errorf("read the backup: %w", err)
			}
			at += int64(len(part))
		}
	}
	return nil
}
