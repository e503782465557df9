package vmsource

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"

	"github.com/klauspost/compress/zlib"
)

// A stream-optimized VMDK, as VMware's "Virtual Disk Format 5.0" describes it, can be read from front to back:
//
//	header │ descriptor │ marker, compressed grain │ … │ marker, grain table │ … │ marker, footer │ end-of-stream marker
//
// QEMU's variant has the tables before the grains, no footer, and not always an end-of-stream marker.

// vmdkHeader is the start of a sparse extent. Sizes and offsets are in sectors.
type vmdkHeader struct {
	Magic                            [4]byte
	Version, Flags                   uint32
	Capacity, GrainSize              uint64
	DescriptorOffset, DescriptorSize uint64
	TableEntries                     uint32
	RedundantDirectory, Directory    uint64
	Overhead                         uint64 // where the grains begin
}

const (
	vmdkMagic       = "KDMV"
	vmdkStreamFlags = 3 << 16 // grains are compressed, and have markers
	directoryAtEnd  = math.MaxUint64

	markerEnd    = 0
	markerFooter = 3

	maxGrainSectors      = 2048
	maxDescriptorSectors = 2048
	tableEntries         = 512
)

var (
	errBackingFile = errors.New("it has a backing file or parent disk, so it holds only part of the data. " +
		"Merge the chain with qemu-img convert, or remove the VM's snapshots before you export it")
	errExternalData = errors.New("its data is in other files, which Holdfast does not open. " +
		"Import a -flat.vmdk file directly, or make a single file with qemu-img convert")
	errVMDK = errors.New("its VMDK structure is damaged")
)

var (
	vmdkParent = regexp.MustCompile(`parentFileNameHint|(?m:^\s*parentCID\s*=\s*[fF]*[0-9a-eA-E])`)
	vmdkWhole  = regexp.MustCompile(`createType\s*=\s*"(?:monolithicSparse|streamOptimized)"`)
)

// readVMDKHeader reads the header and the descriptor, and refuses a disk that is not complete in this file. It returns how many
// sectors it has read.
func readVMDKHeader(r io.Reader) (h vmdkHeader, position uint64, err error) {
	first := make([]byte, sector)
	if _, err := io.ReadFull(r, first); err != nil {
		return h, 0, err
	}
	_, _ = binary.Decode(first, binary.LittleEndian, &h) // a sector is long enough
	switch {
	case string(h.Magic[:]) != vmdkMagic:
		return h, 0, errors.New("it is not a sparse VMDK. " + unpackAdvice)
	case h.Capacity == 0, h.DescriptorOffset == 0: // it only lists extents, or is one of several
		return h, 0, errExternalData
	case h.DescriptorOffset > maxDescriptorSectors, h.DescriptorSize > maxDescriptorSectors, h.Capacity > maxDiskBytes/sector:
		return h, 0, errVMDK
	}
	position = h.DescriptorOffset + h.DescriptorSize
	descriptor := make([]byte, (position-1)*sector)
	switch _, err := io.ReadFull(r, descriptor); {
	case err != nil:
		return h, 0, err
	case vmdkParent.Match(descriptor):
		return h, 0, errBackingFile
	case !vmdkWhole.Match(descriptor):
		return h, 0, errExternalData
	}
	return h, position, nil
}

// readStreamVMDK writes a stream-optimized VMDK to a disk of a size.
func readStreamVMDK(r io.Reader, to io.WriterAt, size int64) error {
	h, position, err := readVMDKHeader(r)
	switch {
	case err != nil:
		return err
	case h.Flags&vmdkStreamFlags != vmdkStreamFlags:
		return errors.New("it is not a stream-optimized VMDK. " + unpackAdvice)
	case int64(h.Capacity)*sector > size:
		return fmt.Errorf("it has %d bytes, and the descriptor says %d", h.Capacity*sector, size)
	case h.GrainSize == 0, h.GrainSize > maxGrainSectors, h.Overhead < position, h.Overhead > maxDiskBytes/sector:
		return errVMDK
	}
	s := &vmdkStream{vmdkHeader: h, r: r, to: to, pipeline: newPipeline(int(h.GrainSize) * sector)}
	if err := s.readOverhead(position); err != nil {
		return err
	}
	return s.pipeline.finish(s.readGrains())
}

// vmdkStream is a stream-optimized VMDK whose header has been read.
type vmdkStream struct {
	vmdkHeader
	r        io.Reader
	to       io.WriterAt
	pipeline *pipeline

	listed, found uint64 // the grains in tables at the front, and in the stream
	next          uint64 // the lowest sector that the next grain may have
}

// readOverhead advances from a sector to the grains. If the tables are on the way it counts their entries, because such a file has no
// footer to show that it is complete.
func (s *vmdkStream) readOverhead(position uint64) error {
	grains := (s.Capacity + s.GrainSize - 1) / s.GrainSize
	tables := (grains + tableEntries - 1) / tableEntries
	firstTable := s.Directory + (4*tables+sector-1)/sector
	buffer := make([]byte, sector)
	for ; position < s.Overhead; position++ {
		if _, err := io.ReadFull(s.r, buffer); err != nil {
			return err
		}
		if s.Directory >= s.Overhead || position < firstTable || position >= firstTable+tables*(4*tableEntries/sector) {
			continue
		}
		for i := 0; i < sector; i += 4 {
			if binary.LittleEndian.Uint32(buffer[i:]) > 1 { // 1 is a grain of zeros
				s.listed++
			}
		}
	}
	return nil
}

// readGrains reads markers up to the end of the stream.
func (s *vmdkStream) readGrains() error {
	footer := false
	marker := make([]byte, sector)
	for {
		_, err := io.ReadFull(s.r, marker)
		value, size, kind := binary.LittleEndian.Uint64(marker), binary.LittleEndian.Uint32(marker[8:]), binary.LittleEndian.Uint32(marker[12:])
		switch {
		case err == io.EOF, err == nil && size == 0 && kind == markerEnd:
			if s.found < s.listed || s.Directory == directoryAtEnd && !footer {
				return fmt.Errorf("its last grains are missing: %w", io.ErrUnexpectedEOF)
			}
			return nil
		case err != nil:
		case size > 0:
			err = s.readGrain(value, int(size), marker[12:])
		case kind > markerFooter, value > maxDiskBytes/sector:
			err = errVMDK
		default: // metadata of value sectors
			footer = kind == markerFooter
			_, err = io.CopyN(io.Discard, s.r, int64(value)*sector)
		}
		if err != nil {
			return err
		}
	}
}

// readGrain reads a compressed grain, of which the marker's sector had the start, and has the pipeline inflate and write it.
func (s *vmdkStream) readGrain(at uint64, size int, start []byte) error {
	fail := func(err error) error { return fmt.Errorf("the grain at sector %d: %w", at, err) }
	switch {
	case at < s.next: // two writes to one place would race
		return fail(errOutOfOrder)
	case at >= s.Capacity:
		return fail(errBeyondDisk)
	case size < 0 || size > 2*int(s.GrainSize)*sector+sector:
		return fail(errVMDK)
	}
	s.next, s.found = at+s.GrainSize, s.found+1
	padded := len(start) + (max(0, size-len(start))+sector-1)/sector*sector
	slot, err := s.pipeline.read(io.MultiReader(bytes.NewReader(start), s.r), padded)
	if err != nil {
		return fail(err)
	}
	s.pipeline.run(slot, func() error {
		grain, err := slot.inflate(size, int(s.GrainSize)*sector)
		if err == nil && uint64(len(grain)) < min(s.GrainSize, s.Capacity-at)*sector {
			err = errVMDK
		}
		if err == nil {
			err = writeSparse(s.to, int64(s.Capacity)*sector, grain, int64(at)*sector)
		}
		if err != nil {
			return fail(err)
		}
		return nil
	})
	return nil
}

// inflate decompresses the first bytes of a slot, to at most limit bytes. That verifies their Adler-32 checksum.
func (s *slot) inflate(size, limit int) (_ []byte, err error) {
	compressed := bytes.NewReader(s.in[:size])
	if s.inflater == nil {
		s.inflater, err = zlib.NewReader(compressed)
	} else {
		err = s.inflater.(zlib.Resetter).Reset(compressed, nil)
	}
	s.out = resize(s.out, limit+1)
	n := 0
	for err == nil && n <= limit {
		var more int
		more, err = s.inflater.Read(s.out[n:])
		n += more
	}
	if err != io.EOF || n > limit {
		s.inflater = nil
		return nil, errChecksum
	}
	return s.out[:n], nil
}
