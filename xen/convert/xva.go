package convert

import (
	"crypto/sha1"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// An XVA is a tar archive with ova.xml and a folder for each disk. A folder has numbered chunks, each followed by its checksum:
//
//	Ref:7/00000000   Ref:7/00000000.xxhash   Ref:7/00000005   Ref:7/00000005.xxhash   …
//
// A number that is left out stands for a chunk of zeros. An empty chunk, which XAPI writes to keep a connection alive, takes a number
// but no space on the disk, so offsets cannot be computed from numbers alone. The last chunk of a disk is always there.

const chunkBytes = 1 << 20

// xvaDisk is how far one disk has been read.
type xvaDisk struct {
	Disk
	to     io.WriterAt
	number uint64 // the lowest one that the next chunk may have
	offset int64  // of a chunk with that number
}

// openXVA reads ova.xml.
func openXVA(vm *VM, first *member, next members) (diskReader, error) {
	content, err := first.readAll(maxXMLBytes)
	if err != nil {
		return nil, err
	}
	var metadata rpcValue
	if err := parseXML(first.name, content, &metadata); err != nil {
		return nil, err
	}
	vdis, err := describeXVA(vm, &metadata)
	if err != nil {
		return nil, err
	}
	described := slices.Clone(vm.Disks)
	return func(to []io.WriterAt) error {
		disks := map[string]*xvaDisk{}
		for i, id := range vdis {
			disks[id] = &xvaDisk{Disk: described[i], to: to[i]}
		}
		p := newPipeline(chunkBytes)
		if err := p.finish(readChunks(p, next, disks)); err != nil {
			return err
		}
		for _, id := range vdis {
			if d := disks[id]; d.offset < d.Bytes {
				return fmt.Errorf("disk %s ends after %d of %d bytes: %w", d.Name, d.offset, d.Bytes, io.ErrUnexpectedEOF)
			}
		}
		return nil
	}, nil
}

// readChunks reads to the end of the archive. disks are by the name of their folder; other folders belong to snapshots.
func readChunks(p *pipeline, next members, disks map[string]*xvaDisk) error {
	for {
		m, err := next()
		if m == nil {
			return err
		}
		if d := disks[path.Dir(m.name)]; d != nil {
			if err := d.readChunk(p, m, next); err != nil {
				return err
			}
		}
	}
}

// readChunk reads a chunk and its checksum, and has the pipeline verify and write it.
func (d *xvaDisk) readChunk(p *pipeline, chunk *member, next members) error {
	fail := func(err error) error { return fmt.Errorf("chunk %.80q of disk %s: %w", chunk.name, d.Name, err) }
	offset, err := d.place(path.Base(chunk.name), chunk.size)
	if err != nil {
		return fail(err)
	}
	s, err := p.read(chunk, int(chunk.size))
	if err != nil {
		return fail(err)
	}
	verify, err := readChecksum(chunk.name, next)
	if err != nil {
		return fail(err)
	}
	p.run(s, func() error {
		if !verify(s.in) {
			return fail(errChecksum)
		}
		if err := writeSparse(d.to, d.Bytes, s.in, offset); err != nil {
			return fail(err)
		}
		return nil
	})
	return nil
}

// place returns the offset of the next chunk, and advances past it.
func (d *xvaDisk) place(name string, size int64) (int64, error) {
	number, err := strconv.ParseUint(name, 10, 40)
	switch {
	case err != nil || number < d.number:
		return 0, errOutOfOrder
	case size > chunkBytes:
		return 0, fmt.Errorf("it has %d bytes, and a chunk has at most %d", size, chunkBytes)
	}
	offset := d.offset + int64(number-d.number)*chunkBytes
	switch end := offset + size; {
	case offset > d.Bytes, offset == d.Bytes && size > 0:
		return 0, errBeyondDisk
	case size > 0 && size < chunkBytes && end < d.Bytes:
		return 0, fmt.Errorf("it has only %d bytes, and is not the last one", size)
	default:
		d.number, d.offset = number+1, min(end, d.Bytes)
	}
	return offset, nil
}

// readChecksum reads the member that follows a chunk, and returns the function that compares the chunk with it.
func readChecksum(chunk string, next members) (func([]byte) bool, error) {
	m, err := next()
	switch {
	case err != nil:
		return nil, err
	case m == nil:
		return nil, io.ErrUnexpectedEOF
	case m.name != chunk+".checksum" && m.name != chunk+".xxhash":
		return nil, errNoChecksum
	}
	content, err := m.readAll(sector)
	want := strings.TrimSpace(string(content))
	if path.Ext(m.name) == ".xxhash" {
		return func(b []byte) bool { return strings.EqualFold(want, fmt.Sprintf("%016x", xxhash.Sum64(b))) }, err
	}
	return func(b []byte) bool { return strings.EqualFold(want, fmt.Sprintf("%x", sha1.Sum(b))) }, err
}
