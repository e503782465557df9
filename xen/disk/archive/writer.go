package archive

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"
)

// holeSize is the unit in which zeros are left out.
const holeSize = 64 << 10

var zeros [holeSize]byte

// pieceTime is the modification time of all pieces. It is constant so that unchanged data gives unchanged bytes, which restic or Borg
// can deduplicate. It is not 0, of which GNU tar warns.
var pieceTime = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// Writer writes an archive.
type Writer struct {
	manifest Manifest
	to       io.Writer
	sum      *xxhash.Digest
	tar      *tar.Writer
}

// NewWriter writes the manifest, with the present Version.
func NewWriter(to io.Writer, m Manifest) (*Writer, error) {
	m.Version = Version
	if err := m.validate(); err != nil {
		return nil, fmt.Errorf("invalid manifest: %w", err)
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	w := &Writer{manifest: m, to: to, sum: xxhash.New()}
	w.tar = tar.NewWriter(io.MultiWriter(w.sum, to))
	return w, w.member(manifestName, append(text, '\n'), m.Time)
}

// WriteAt adds data of a disk, given by its index in the manifest, and leaves out the zeros in it. Each range may be given only once.
func (w *Writer) WriteAt(disk int, b []byte, offset int64) error {
	d := w.manifest.Disks[disk]
	if offset < 0 || offset > d.Size-int64(len(b)) {
		return fmt.Errorf("%d bytes at %d are outside disk %s", len(b), offset, d.Name)
	}
	for at := 0; at < len(b); at += holeSize { // the step passes the hole that ends each piece
		begin := at
		for at < len(b) && !isZero(b[at:min(len(b), at+holeSize)]) {
			at += holeSize
		}
		if at == begin {
			continue
		}
		if err := w.member(diskFolder+d.Name+"/"+strconv.FormatInt(offset+int64(begin), 10), b[begin:min(len(b), at)], pieceTime); err != nil {
			return err
		}
	}
	return nil
}

// WriteLost lists ranges that were given as zeros because their data is lost, and that the manifest did not have.
func (w *Writer) WriteLost(lost []Lost) error {
	w.manifest.Lost = slices.Concat(w.manifest.Lost, lost)
	if err := w.manifest.validateLost(); err != nil {
		return fmt.Errorf("invalid manifest: %w", err)
	}
	for _, l := range lost {
		// The leading zero keeps tar from extracting it over a piece with the same offset.
		h := header(fmt.Sprintf("%s%s/0%d", diskFolder, l.Disk, l.Sector*sector), 0, pieceTime)
		h.Uname, h.Gname = lostOwner, strconv.FormatInt(l.Sectors, 10)
		if err := w.tar.WriteHeader(h); err != nil {
			return err
		}
	}
	return nil
}

func isZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }

func (w *Writer) member(name string, data []byte, modified time.Time) error {
	if err := w.tar.WriteHeader(header(name, int64(len(data)), modified)); err != nil {
		return err
	}
	_, err := w.tar.Write(data)
	return err
}

// Close completes the archive. It must not be called unless all data was written.
func (w *Writer) Close() error {
	if err := w.tar.Flush(); err != nil {
		return err
	}
	end, err := trailer(w.sum.Sum64(), w.manifest.Time)
	if err == nil {
		_, err = w.to.Write(end)
	}
	return err
}
