package convert

import (
	"bytes"
	"cmp"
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
// QEMU's variant has the tables before the grains, no footer, and not always an end-of-stream marker. Xen Orchestra's has zeros after
// the last grain, which look like that marker. It then has the tables and their directory twice, behind markers that state no length.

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

	markerEnd       = 0
	markerTable     = 1
	markerDirectory = 2
	markerFooter    = 3

	maxGrainSectors      = 2048
	maxDescriptorSectors = 2048
	tableEntries         = 512
)

const snapshotAdvice = "Remove the VM's snapshots on the old hypervisor, " +
	"or run qemu-img convert on the descriptor of the newest one, with the whole chain beside it"

var (
	errBackingFile = errors.New("it has a backing file or parent disk, so it holds only part of the data. " +
		"Merge the chain with qemu-img convert, or remove the VM's snapshots before you export it")
	// errParentDisk is for the chains of which qemu-img would copy only the last link.
	errParentDisk = errors.New("it has a parent disk, so it holds only part of the data. Remove the VM's snapshots or merge its disks " +
		"on the old hypervisor, and export it again. Do not use qemu-img for that: it ignores the parent")
	errSnapshot     = errors.New("it is a snapshot, so it holds only part of the data. " + snapshotAdvice)
	errExternalData = errors.New("its data is in other files, which Holdfast does not open. " +
		"Import the VM's .vmx file or a -flat.vmdk file, or make a single file with qemu-img convert")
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
		return fmt.Errorf("it has %d bytes, and the descriptor says %d. %s", h.Capacity*sector, size, unpackAdvice)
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

	listed, found uint64 // the grains in the tables, and in the stream
	next          uint64 // the lowest sector that the next grain may have
}

// metadataSectors returns the length of all grain tables, and that of their directory.
func (s *vmdkStream) metadataSectors() (tables, directory uint64) {
	grains := (s.Capacity + s.GrainSize - 1) / s.GrainSize
	count := (grains + tableEntries - 1) / tableEntries
	return count * (4 * tableEntries / sector), (4*count + sector - 1) / sector
}

// readTables returns how many grains some sectors of grain tables list.
func (s *vmdkStream) readTables(sectors uint64) (grains uint64, err error) {
	buffer := make([]byte, sector)
	for range sectors {
		if _, err := io.ReadFull(s.r, buffer); err != nil {
			return 0, err
		}
		for i := 0; i < sector; i += 4 {
			if binary.LittleEndian.Uint32(buffer[i:]) > 1 { // 1 is a grain of zeros
				grains++
			}
		}
	}
	return grains, nil
}

func (s *vmdkStream) skip(sectors uint64) error {
	_, err := io.CopyN(io.Discard, s.r, int64(sectors)*sector)
	return err
}

// readOverhead advances from a sector to the grains. If the tables are on the way it counts their entries, because such a file has no
// footer to show that it is complete.
func (s *vmdkStream) readOverhead(position uint64) (err error) {
	if tables, directory := s.metadataSectors(); s.Directory < s.Overhead {
		from := min(max(s.Directory+directory, position), s.Overhead)
		to := min(max(s.Directory+directory+tables, from), s.Overhead)
		if err := s.skip(from - position); err != nil {
			return err
		}
		if s.listed, err = s.readTables(to - from); err != nil {
			return err
		}
		position = to
	}
	return s.skip(s.Overhead - position)
}

// readGrains reads markers up to the end of the stream. Zeros before that are padding, unless the tables list grains that they replace.
func (s *vmdkStream) readGrains() error {
	tables, directory := s.metadataSectors()
	footer, listed := false, uint64(0) // listed: by the tables since the last directory
	marker := make([]byte, sector)
	for {
		_, err := io.ReadFull(s.r, marker)
		value, size, kind := binary.LittleEndian.Uint64(marker), binary.LittleEndian.Uint32(marker[8:]), binary.LittleEndian.Uint32(marker[12:])
		complete := s.found >= s.listed && (footer || s.Directory != directoryAtEnd)
		switch {
		case err == io.EOF && complete:
			return nil
		case err == io.EOF:
			return fmt.Errorf("its last grains are missing: %w", io.ErrUnexpectedEOF)
		case err != nil:
		case size > 0:
			err = s.readGrain(value, int(size), marker[12:])
		case kind == markerEnd:
			if complete {
				return nil
			}
		case kind > markerFooter, value > maxDiskBytes/sector:
			err = errVMDK
		case kind == markerTable:
			var more uint64
			more, err = s.readTables(cmp.Or(value, tables))
			listed += more
			s.listed = max(s.listed, listed)
		case kind == markerDirectory:
			listed, err = 0, s.skip(cmp.Or(value, directory))
		case s.found < s.listed:
			err = fmt.Errorf("%w: it has %d grains, and its tables list %d", errVMDK, s.found, s.listed)
		default:
			footer, err = true, s.skip(cmp.Or(value, 1))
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
