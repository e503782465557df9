package archive

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
)

// Inspect returns the manifest of an archive that ends as a complete one does. It does not read the data, or verify the checksum.
// Its errors are those of NewReader.
func Inspect(file io.ReadSeeker) (Manifest, error) {
	r, err := NewReader(file)
	if err != nil {
		return Manifest{}, err
	}
	got := make([]byte, trailerSize)
	if _, err = file.Seek(-trailerSize, io.SeekEnd); err == nil {
		_, err = io.ReadFull(file, got)
	}
	if err != nil {
		return Manifest{}, r.damaged(err)
	}
	sum, _ := strconv.ParseUint(string(got[sector:sector+16]), 16, 64) // anything else makes the trailers differ
	if want, err := trailer(sum, r.Manifest.Time); err != nil || !bytes.Equal(got, want) {
		return Manifest{}, fmt.Errorf("%w: it is truncated", ErrDamaged)
	}
	return r.Manifest, nil
}
