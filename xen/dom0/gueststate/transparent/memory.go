package transparent

import (
	"errors"
	"fmt"
	"sync/atomic"
	"unsafe"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// mappings is a domain's memory, mapped as it is looked at.
type mappings struct {
	xen    *hypercall.Xen
	domain hypercall.Domain
	write  bool

	pages map[state.Frame][]byte
	all   []*hypercall.Mapping
}

// Page implements linux.Memory.
func (m *mappings) Page(f state.Frame) ([]byte, error) {
	if page := m.pages[f]; page != nil {
		return page, nil
	}
	if err := m.add([]state.Frame{f}); err != nil {
		return nil, err
	}
	if page := m.pages[f]; page != nil {
		return page, nil
	}
	return nil, fmt.Errorf("it has no memory at frame %#x", f)
}

// Prefetch maps up to hypercall.Batch frames with one hypercall. Page reports what went wrong.
func (m *mappings) Prefetch(frames []state.Frame) { _ = m.add(frames) }

// maxMappings is far more than any real guest needs, and far fewer than the 65,530 that Linux allows the whole daemon.
const maxMappings = 4096

func (m *mappings) add(frames []state.Frame) error {
	if len(m.all) >= maxMappings {
		return errors.New("its kernel's structures are spread over too many pages")
	}
	mapping, err := m.xen.Map(m.domain, frames, m.write)
	if err != nil {
		return err
	}
	if m.all = append(m.all, mapping); m.pages == nil {
		m.pages = map[state.Frame][]byte{}
	}
	for i, f := range frames {
		if page := mapping.Page(i); page != nil && m.pages[f] == nil {
			m.pages[f] = page
		}
	}
	return nil
}

func (m *mappings) mapped() int { return len(m.all) }

// close unmaps everything. The mappings can be used again.
func (m *mappings) close() (err error) {
	for _, mapping := range m.all {
		err = errors.Join(err, mapping.Unmap())
	}
	m.pages, m.all = nil, nil
	return err
}

// physical reads and writes a guest's memory by physical address. It keeps its first error and then yields zeros, so that a series of
// accesses needs one check.
type physical struct {
	memory linux.Memory
	err    error
}

// bytes returns the memory at an address. It must not cross a page boundary.
func (p *physical) bytes(address uint64, size int) []byte {
	offset := int(address % state.PageBytes)
	if p.err == nil && offset+size > state.PageBytes {
		p.err = fmt.Errorf("its %d bytes at %#x cross a page boundary", size, address)
	}
	var page []byte
	if p.err == nil {
		page, p.err = p.memory.Page(frameOf(address))
	}
	if p.err != nil {
		return make([]byte, size)
	}
	return page[offset : offset+size]
}

func (p *physical) page(f state.Frame) []byte { return p.bytes(addressOf(f), state.PageBytes) }

func (p *physical) uint32(address uint64) uint32 { return order.Uint32(p.bytes(address, 4)) }
func (p *physical) uint64(address uint64) uint64 { return order.Uint64(p.bytes(address, 8)) }

func (p *physical) put32(address uint64, value uint32) { order.PutUint32(p.bytes(address, 4), value) }
func (p *physical) put64(address, value uint64)        { order.PutUint64(p.bytes(address, 8), value) }

func frameOf(address uint64) state.Frame { return state.Frame(address / state.PageBytes) }
func addressOf(f state.Frame) uint64     { return uint64(f) * state.PageBytes }

// shared32 returns an aligned word of a page that Xen or a backend uses at the same time.
func shared32(page []byte, offset int) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&page[offset : offset+4][0]))
}

// shared64 is shared32 for two such words that have to change together.
func shared64(page []byte, offset int) *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&page[offset : offset+8][0]))
}

// virtual reads a guest's memory by the addresses of its kernel. Like physical, it keeps its first error.
type virtual struct {
	space linux.Space
	err   error
}

func (v *virtual) physical(address uint64) (found uint64) {
	if v.err == nil {
		found, v.err = v.space.Physical(address)
	}
	return found
}

func (v *virtual) uint32(address uint64) (value uint32) {
	if v.err == nil {
		value, v.err = v.space.Uint32(address)
	}
	return value
}

func (v *virtual) uint64(address uint64) (value uint64) {
	if v.err == nil {
		value, v.err = v.space.Uint64(address)
	}
	return value
}

func (v *virtual) read(address uint64, into []byte) {
	if v.err == nil {
		v.err = v.space.Read(address, into)
	}
}

func (v *virtual) string(address uint64, most int) (text string) {
	if v.err == nil {
		text, v.err = v.space.String(address, most)
	}
	return text
}

// fail keeps a reason why the guest is not as its tables say, unless there is an earlier one.
func (v *virtual) fail(format string, args ...any) {
	if v.err == nil {
		v.err = fmt.Errorf(format, args...)
	}
}
