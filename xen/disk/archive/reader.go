package archive

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Reader reads an archive.
type Reader struct {
	// Manifest is well-formed, but it is verified and has all lost ranges only when Extract has succeeded.
	Manifest Manifest

	source source
	tar    *tar.Reader
}

// source computes the checksum of what is read through it. The checksum lags by one tar block, because only after a header has been
// read is it known whether that begins the trailer.
type source struct {
	from   io.Reader
	err    error // of from, other than io.EOF
	sum    *xxhash.Digest
	recent []byte // the last bytes read, at most one block
}

func (s *source) Read(b []byte) (int, error) {
	n, err := s.from.Read(b)
	if err != nil && err != io.EOF {
		s.err = err
	}
	older := max(0, len(s.recent)+n-sector)
	fromRecent := min(older, len(s.recent))
	_, _ = s.sum.Write(s.recent[:fromRecent]) // a hash never fails
	_, _ = s.sum.Write(b[:older-fromRecent])
	s.recent = append(slices.Delete(s.recent, 0, fromRecent), b[older-fromRecent:n]...)
	return n, err
}

// NewReader reads the manifest. Its errors are those of from, or wrap ErrNotArchive, ErrNewer or ErrDamaged.
func NewReader(from io.Reader) (*Reader, error) {
	r := &Reader{source: source{from: from, sum: xxhash.New()}}
	r.tar = tar.NewReader(&r.source)
	h, err := r.tar.Next()
	if r.source.err != nil {
		return nil, r.source.err
	}
	if err != nil || h.Name != manifestName || h.Size > maxManifest {
		return nil, ErrNotArchive
	}
	text, err := io.ReadAll(r.tar)
	if err != nil {
		return nil, r.damaged(err)
	}
	if r.Manifest, err = ParseManifest(text); err != nil {
		return nil, err
	}
	return r, nil
}

// ParseManifest reads the text of a manifest. Its errors wrap ErrNotArchive, ErrNewer or ErrDamaged.
func ParseManifest(text []byte) (Manifest, error) {
	var m Manifest
	err := json.Unmarshal(text, &m)
	switch {
	case m.Version > Version:
		return Manifest{}, fmt.Errorf("%w, in format %d: upgrade Holdfast", ErrNewer, m.Version)
	case err == nil && m.Version < 1:
		return Manifest{}, ErrNotArchive
	case err == nil:
		err = m.validate()
	}
	if err != nil {
		return Manifest{}, fmt.Errorf("%w: %s: %w", ErrDamaged, manifestName, err)
	}
	return m, nil
}

// Extract reads the rest of the archive. It calls write for each piece of data, with the index of its disk in the manifest, and not
// for holes. Nothing that write was given may be trusted unless Extract returns nil. Its errors are those of the source or of write,
// or wrap ErrDamaged.
func (r *Reader) Extract(write func(disk int, b []byte, offset int64) error) error {
	var buffer []byte
	for {
		h, err := r.tar.Next()
		if err != nil {
			return r.damaged(err)
		}
		if h.Name == checksumName {
			return r.verify()
		}
		disk, offset, valid := r.Manifest.locate(h)
		if !valid {
			return r.damaged(fmt.Errorf("its member %q of %d bytes belongs to no disk", h.Name, h.Size))
		}
		r.Manifest.noteLost(h, disk, offset)
		if size := min(h.Size, 1<<20); size > int64(len(buffer)) {
			buffer = make([]byte, size)
		}
		for end := offset + h.Size; offset < end; offset += int64(len(buffer)) {
			b := buffer[:min(int64(len(buffer)), end-offset)]
			if _, err := io.ReadFull(r.tar, b); err != nil {
				return r.damaged(err)
			}
			if err := write(disk, b, offset); err != nil {
				return err
			}
		}
	}
}

// locate returns where the data of a member belongs.
func (m *Manifest) locate(h *tar.Header) (disk int, offset int64, valid bool) {
	rest, isPiece := strings.CutPrefix(h.Name, diskFolder)
	name, number, _ := strings.Cut(rest, "/")
	disk = slices.IndexFunc(m.Disks, func(d Disk) bool { return d.Name == name })
	offset, err := strconv.ParseInt(number, 10, 64)
	plain := h.Typeflag == tar.TypeReg && h.Format == tar.FormatUSTAR
	return disk, offset, isPiece && plain && disk >= 0 && err == nil && offset >= 0 && offset <= m.Disks[disk].Size-h.Size
}

// verify reads the trailer, whose first block has just been read. Only zeros may follow it, as a tape drive or dd adds them.
func (r *Reader) verify() error {
	s := &r.source
	want, err := trailer(s.sum.Sum64(), r.Manifest.Time)
	if err != nil {
		return r.damaged(err)
	}
	got := append(slices.Clone(s.recent), make([]byte, trailerSize-sector)...)
	if _, err := io.ReadFull(s, got[sector:]); err != nil {
		return r.damaged(err)
	}
	if !bytes.Equal(got, want) {
		return r.damaged(errors.New("its checksum does not match"))
	}
	if err := r.Manifest.validateLost(); err != nil {
		return r.damaged(err)
	}
	for {
		n, err := s.Read(got)
		switch {
		case !isZero(got[:n]):
			return r.damaged(errors.New("other data follows its end"))
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}

// damaged returns the error for a failure to read on, which may also be the source's own.
func (r *Reader) damaged(why error) error {
	switch {
	case r.source.err != nil:
		return r.source.err
	case errors.Is(why, io.EOF) || errors.Is(why, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: it is truncated", ErrDamaged)
	}
	return fmt.Errorf("%w: %w", ErrDamaged, why)
}
