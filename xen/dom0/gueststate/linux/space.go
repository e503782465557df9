package linux

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"holdfast/xen/hypervisor/state"
)

const pageBytes = state.PageBytes

// The bits of a page table entry (Intel SDM, volume 3, "4-level paging and 5-level paging").
const (
	entryPresent  = 1 << 0
	entryWritable = 1 << 1
	entryHuge     = 1 << 7
	entryAddress  = 1<<52 - pageBytes
)

var le = binary.LittleEndian

// Space is a virtual address space of a guest. Each access walks the page tables anew.
type Space struct {
	tables, data Memory // the same memory; Open caches the tables only
	root         uint64 // the physical address of the top-level table
	levels       int    // 4 or 5
}

// A mapping is the result of a page table walk.
type mapping struct {
	present, writable bool
	physical          uint64
	remaining         uint64 // bytes to the end of the page or of the hole
}

func (s Space) walk(virtual uint64) (mapping, error) {
	shift := 12 + 9*s.levels
	if sign := int64(virtual) >> (shift - 1); sign != 0 && sign != -1 {
		return mapping{}, fmt.Errorf("the guest address %#x is not canonical", virtual)
	}
	table, writable := s.root, true
	for level := s.levels; ; level-- {
		page, err := readPage(s.tables, table)
		if err != nil {
			return mapping{}, err
		}
		shift -= 9
		size := uint64(1) << shift
		entry, offset := le.Uint64(page[virtual>>shift%512*8:]), virtual%size
		huge := entry&entryHuge != 0
		if entry&entryPresent == 0 || huge && level > 3 { // The bit is reserved there, so the processor would fault.
			return mapping{remaining: size - offset}, nil
		}
		table, writable = entry&entryAddress, writable && entry&entryWritable != 0
		if huge || level == 1 {
			return mapping{present: true, writable: writable, physical: table&^(size-1) + offset, remaining: size - offset}, nil
		}
	}
}

// readPage returns the page that holds a physical address.
func readPage(m Memory, physical uint64) ([]byte, error) {
	frame := state.Frame(physical / pageBytes)
	page, err := m.Page(frame)
	if err != nil {
		return nil, fmt.Errorf("reading guest frame %#x: %w", frame, err)
	}
	if len(page) != pageBytes {
		return nil, fmt.Errorf("reading guest frame %#x: got %d bytes", frame, len(page))
	}
	return page, nil
}

// Physical translates an address. It does not check that the guest has the resulting frame.
func (s Space) Physical(virtual uint64) (uint64, error) {
	m, err := s.walk(virtual)
	if err == nil && !m.present {
		return 0, fmt.Errorf("the guest address %#x is not mapped", virtual)
	}
	return m.physical, err
}

// rest returns the bytes from an address to the end of its page.
func (s Space) rest(virtual uint64) ([]byte, error) {
	physical, err := s.Physical(virtual)
	if err != nil {
		return nil, err
	}
	page, err := readPage(s.data, physical)
	if err != nil {
		return nil, err
	}
	return page[physical%pageBytes:], nil
}

// Read fills into from an address. It may cross pages, and does not allocate.
func (s Space) Read(virtual uint64, into []byte) error {
	if len(into) > 0 && virtual+uint64(len(into)-1) < virtual {
		return fmt.Errorf("%d bytes at the guest address %#x pass the end of the address space", len(into), virtual)
	}
	for len(into) > 0 {
		rest, err := s.rest(virtual)
		if err != nil {
			return err
		}
		n := copy(into, rest)
		into, virtual = into[n:], virtual+uint64(n)
	}
	return nil
}

// Uint64 reads a little-endian word. The read is not atomic.
func (s Space) Uint64(virtual uint64) (uint64, error) {
	var word [8]byte
	err := s.Read(virtual, word[:])
	return le.Uint64(word[:]), err
}

// Uint32 is like Uint64 for four bytes.
func (s Space) Uint32(virtual uint64) (uint32, error) {
	var word [4]byte
	err := s.Read(virtual, word[:])
	return le.Uint32(word[:]), err
}

// String reads a NUL-terminated string, and no page beyond its end. A string of more than most bytes, not counting the NUL, is an
// error. The result may hold any other byte.
func (s Space) String(virtual uint64, most int) (string, error) {
	var text []byte
	for at := virtual; at >= virtual; at = virtual + uint64(len(text)) {
		rest, err := s.rest(at)
		if err != nil {
			return "", err
		}
		part, _, ended := bytes.Cut(rest, []byte{0})
		if text = append(text, part...); len(text) > most {
			break
		}
		if ended {
			return string(text), nil
		}
	}
	return "", fmt.Errorf("the string at the guest address %#x does not end within %d bytes", virtual, most)
}
