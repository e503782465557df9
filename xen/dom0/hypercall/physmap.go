package hypercall

import (
	"errors"

	"holdfast/xen/hypervisor/state"
)

const (
	domctlMaxMemory = 11
	domctlFrameInfo = 61 // XEN_DOMCTL_getpageframeinfo3
	memoryRelease   = 1  // XENMEM_decrease_reservation

	frameTypeShift = 28
	frameBroken    = 0xd // XEN_DOMCTL_PFINFO_BROKEN
	frameAbsent    = 0xf // XEN_DOMCTL_PFINFO_XTAB
)

// LogsNewPages reports whether the dirty log marks a frame that gets memory. It does so since Xen 4.19.
func (x *Xen) LogsNewPages() bool { return x.version >= 0x17 }

// Present sets present[i] if the domain has memory of its own at frames[i], for up to Batch frames. The hypervisor's pages, such as shared
// info and grant table, do not count: a guest maps them again when it resumes in another domain.
func (x *Xen) Present(d Domain, frames []state.Frame, present []bool) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, f := range frames {
		order.PutUint64(x.data[i*8:], uint64(f))
	}
	err := x.domctlLocked(domctlFrameInfo, d, func(b []byte) {
		order.PutUint64(b, uint64(len(frames)))
		order.PutUint64(b[8:], address(x.data))
	}, nil)
	if err != nil {
		return failed("read its memory map", d, err)
	}
	for i := range frames {
		kind := order.Uint64(x.data[i*8:]) >> frameTypeShift & 0xf
		if kind == frameBroken {
			return failed("read its memory map", d, errors.New("the hardware has reported one of its pages as broken"))
		}
		present[i] = kind != frameAbsent
	}
	return nil
}

// Release takes the memory at up to Batch frames from a domain, and returns of how many. It stops at a frame without memory.
func (x *Xen) Release(d Domain, frames []state.Frame) (int, error) {
	n, err := x.reserve(memoryRelease, d, frames)
	if err != nil {
		return 0, failed("take memory from it", d, err)
	}
	return n, nil
}

// reserve performs an operation that takes a struct xen_memory_reservation of single pages.
func (x *Xen) reserve(operation uint64, d Domain, frames []state.Frame) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, f := range frames {
		order.PutUint64(x.data[i*8:], uint64(f))
	}
	clear(x.args[:48])
	order.PutUint64(x.args, address(x.data))
	order.PutUint64(x.args[8:], uint64(len(frames)))
	order.PutUint16(x.args[24:], uint16(d))
	return x.call(callMemory, operation, address(x.args))
}

// SetMaxPages sets how many pages a domain may have.
func (x *Xen) SetMaxPages(d Domain, pages uint64) error {
	if err := x.domctl(domctlMaxMemory, d, func(b []byte) { order.PutUint64(b, pages*(state.PageBytes>>10)) }, nil); err != nil {
		return failed("set its memory limit", d, err)
	}
	return nil
}

// MapSharedInfo puts a domain's shared info page at one of its frames.
func (x *Xen) MapSharedInfo(d Domain, at state.Frame) error {
	return x.addToPhysmap(d, "map its shared info", spaceSharedInfo, 0, at)
}

// MapGrantFrame does the same for a page of its grant table, which grows as needed.
func (x *Xen) MapGrantFrame(d Domain, index int, at state.Frame) error {
	return x.addToPhysmap(d, "map its grant table", spaceGrantTable, index, at)
}

// XENMEM_add_to_physmap, and its XENMAPSPACE_* values.
const (
	memoryAdd       = 7
	spaceSharedInfo = 0
	spaceGrantTable = 1
)

func (x *Xen) addToPhysmap(d Domain, what string, space uint32, index int, at state.Frame) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	order.PutUint32(x.args, uint32(d))
	order.PutUint32(x.args[4:], space)
	order.PutUint64(x.args[8:], uint64(index))
	order.PutUint64(x.args[16:], uint64(at))
	if _, err := x.call(callMemory, memoryAdd, address(x.args)); err != nil {
		return failed(what, d, err)
	}
	return nil
}
