package linux

import (
	"bytes"
	"fmt"
	"slices"

	"holdfast/xen/hypervisor/state"
)

const (
	// The kernel maps its image somewhere in this range (Documentation/arch/x86/x86_64/mm.rst).
	imageAreaStart = 0xffffffff80000000
	imageAreaEnd   = 0xffffffffc0000000

	cr4LA57 = 1 << 12 // five levels of page tables
	// With page table isolation, the top-level table for user mode is the page after the kernel's.
	cr3UserTable = 1 << 12

	maxPrefetchFrames = 1024
	maxCachedTables   = 1024
)

// An image is the kernel's code and static data, which are contiguous in physical memory.
type image struct {
	space              Space
	displacement       uint64  // virtual minus physical address
	readOnly, writable []Range // ascending
}

// findImage finds the image that holds the system call entry.
func findImage(m Memory, r Registers) (*image, error) {
	if r.LSTAR < imageAreaStart || r.LSTAR >= imageAreaEnd {
		return nil, errNoVMCoreInfo
	}
	space := Space{tables: &tableCache{m, map[state.Frame][]byte{}}, data: m, root: r.CR3 & entryAddress, levels: 4}
	if r.CR4&cr4LA57 != 0 {
		space.levels = 5
	}
	img, err := mapImage(space, r.LSTAR)
	// The bit alone proves nothing: in a kernel built without isolation, the page before the table may be anybody's. A table
	// for user mode shows itself by mapping the entry code but none of the kernel's data.
	if err == nil && len(img.writable) == 0 && space.root&cr3UserTable != 0 {
		space.root &^= cr3UserTable
		return mapImage(space, r.LSTAR)
	}
	return img, err
}

// mapImage collects the pages of the image area that have the same displacement as the entry. That leaves out modules.
func mapImage(space Space, entry uint64) (*image, error) {
	physical, err := space.Physical(entry)
	if err != nil {
		return nil, fmt.Errorf("its vCPU's page tables do not lead to a kernel: %w", err)
	}
	img := &image{space: space, displacement: entry - physical}
	for at := uint64(imageAreaStart); at < imageAreaEnd; {
		m, err := space.walk(at)
		if err != nil {
			return nil, fmt.Errorf("its kernel's page tables cannot be read: %w", err)
		}
		end := at + min(m.remaining, imageAreaEnd-at)
		switch {
		case !m.present || at-m.physical != img.displacement:
		case m.writable:
			img.writable = extend(img.writable, at, end)
		default:
			img.readOnly = extend(img.readOnly, at, end)
		}
		at = end
	}
	return img, nil
}

func extend(ranges []Range, start, end uint64) []Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].End == start {
		ranges[last].End = end
		return ranges
	}
	return append(ranges, Range{start, end})
}

func covers(ranges []Range, start, size uint64) bool {
	return slices.ContainsFunc(ranges, func(r Range) bool { return r.Start <= start && start < r.End && size <= r.End-start })
}

// constant copies a table from the read-only part of the image. The caller bounds the size.
func (img *image) constant(name string, start, size uint64) ([]byte, error) {
	if !covers(img.readOnly, start, size) {
		if covers(img.writable, start, size) {
			return nil, fmt.Errorf("its kernel's %s is writable: it is still booting, or was started with rodata=off", name)
		}
		return nil, fmt.Errorf("its kernel's %s, %d bytes at %#x, is outside the kernel image", name, size, start)
	}
	table := make([]byte, 0, size)
	for at, end := start, start+size; at < end; {
		batchEnd := min(end, at&^(pageBytes-1)+maxPrefetchFrames*pageBytes)
		img.prefetch(at, batchEnd)
		for at < batchEnd {
			page, err := img.page(at)
			if err != nil {
				return nil, fmt.Errorf("its kernel's %s cannot be read: %w", name, err)
			}
			part := page[at%pageBytes:]
			part = part[:min(uint64(len(part)), end-at)]
			table, at = append(table, part...), at+uint64(len(part))
		}
	}
	return table, nil
}

// page returns the page of the image that holds an address.
func (img *image) page(virtual uint64) ([]byte, error) {
	return readPage(img.space.data, virtual-img.displacement)
}

// prefetch announces a range of at most maxPrefetchFrames pages of the image.
func (img *image) prefetch(start, end uint64) {
	var frames []state.Frame
	for at := start &^ (pageBytes - 1); at < end; at += pageBytes {
		frames = append(frames, state.Frame((at-img.displacement)/pageBytes))
	}
	prefetch(img.space.data, frames)
}

func prefetch(m Memory, frames []state.Frame) {
	if p, ok := m.(interface{ Prefetch([]state.Frame) }); ok && len(frames) > 1 {
		p.Prefetch(frames)
	}
}

// pageTable returns the physical address of a top-level table in the image, if it maps the entry as the vCPU's table does.
func (img *image) pageTable(virtual, entry uint64) (uint64, error) {
	space := img.space
	space.root = virtual - img.displacement
	if virtual%pageBytes == 0 && covers(img.writable, virtual, pageBytes) {
		if physical, err := space.Physical(entry); err == nil && physical == entry-img.displacement {
			return space.root, nil
		}
	}
	return 0, fmt.Errorf("its kernel's init_top_pgt at %#x does not map the running kernel", virtual)
}

// tableCache keeps copies of page tables. That saves mapping them for each walk, and it preserves the top-level table of a
// process that exits; the tables below it that map the kernel are shared by all processes.
type tableCache struct {
	memory Memory
	pages  map[state.Frame][]byte
}

func (c *tableCache) Page(f state.Frame) ([]byte, error) {
	if page, ok := c.pages[f]; ok {
		return page, nil
	}
	page, err := c.memory.Page(f)
	if err == nil && len(c.pages) < maxCachedTables {
		page = bytes.Clone(page)
		c.pages[f] = page
	}
	return page, err
}
