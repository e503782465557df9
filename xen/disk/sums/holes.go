package sums

import (
	"sync"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/device"
)

// Most of a large table is usually a hole in its file. Those pages are neither read nor kept in memory, and a write leaves them
// a hole as long as it stores nothing but zeros, or what the BlankMap can hold.
//
// File systems have been known to call fresh data a hole, and the sums are what shows that for a disk's data. So the file system's word
// counts only after a flush, and never for a page in which the table itself has stored sums.

// fileHoles says which pages are holes.
type fileHoles struct {
	flushing iolock.Mutex
	flushed  atomic.Bool // the next two are set
	findable bool
	flushErr error

	mu             sync.Mutex
	found, written model.Bitmap // by page
}

// HasHoles reports whether a table on a device can skip its holes.
func HasHoles(d device.Device) bool { return device.IsHole(d, d.Size(), 1) }

// flushOnce must precede any other I/O. Its error is that of writes from before the table was opened, which only a writer has to know.
func (h *fileHoles) flushOnce(d device.Device) error {
	if h.flushed.Load() {
		return h.flushErr
	}
	h.flushing.Lock()
	defer h.flushing.Unlock()
	if !h.flushed.Load() && HasHoles(d) {
		h.flushErr = d.Sync()
		h.findable = h.flushErr == nil
		pages := int(pagesIn(d.Size()))
		h.found, h.written = model.NewBitmap(pages), model.NewBitmap(pages)
	}
	h.flushed.Store(true)
	return h.flushErr
}

func pagesIn(tableBytes int64) int64 { return (tableBytes + pageSize - 1) / pageSize }

// has reports whether a page is known to be a hole.
func (h *fileHoles) has(number int64) bool {
	if !h.findable {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.found.Has(uint32(number)) && !h.written.Has(uint32(number))
}

// find asks the file system whether a hole begins at a page, and remembers all of it.
func (h *fileHoles) find(d device.Device, number int64) {
	if !h.findable {
		return
	}
	h.mu.Lock()
	known := h.found.Has(uint32(number)) || h.written.Has(uint32(number))
	h.mu.Unlock()
	if known {
		return
	}
	end := pagesIn(d.Size())
	if next := device.NextData(d, number*pageSize); next < d.Size() {
		end = next / pageSize
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for ; number < end && !h.found.Has(uint32(number)); number++ {
		h.found.Set(uint32(number))
	}
}

// noteWrite must precede the write of a page.
func (h *fileHoles) noteWrite(number int64) {
	if h.findable {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.written.Set(uint32(number))
	}
}

// noteErased follows the durable replacement of a page by zeros.
func (h *fileHoles) noteErased(number int64) {
	if h.findable {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.found.Set(uint32(number))
		h.written.Clear(uint32(number))
	}
}

// inHole reports whether a locked page has nothing but what the BlankMap says.
func (s *Sums) inHole(p *page) bool { return p.sums == nil && s.holes.has(p.number) }

// readHole is Read for a part of such a page.
func (s *Sums) readHole(p *page, begin int, into []Sum) {
	blank := s.blank.groups(p.number)
	for group, part := range groupsOf(begin, into) {
		if blank&group != 0 {
			copy(part, blankGroup[:])
		} else {
			clear(part)
		}
	}
}

// writeHole is Write for a part of a locked page, if that can stay a hole. Otherwise it changes nothing, and reports false.
func (s *Sums) writeHole(p *page, begin int, sums []Sum) bool {
	if p.sums != nil {
		return false
	}
	var blanked, cleared, partial groupSet
	for group, part := range groupsOf(begin, sums) {
		switch {
		case isUnknown(part):
			cleared |= group
		case isBlank(part) && s.blank.covers(p.number):
			blanked |= group
		default:
			return false
		}
		if len(part) < groupSums {
			partial |= group
		}
	}
	if s.holes.find(s.d, p.number); !s.inHole(p) {
		return false
	}
	before := s.blank.groups(p.number)
	after := before&^cleared | blanked
	if (before^after)&partial != 0 {
		return false
	}
	s.blank.change(p.number, blanked, cleared)
	return true
}

// BlankRun returns how many of the n blocks from first on have no sum, or that of zeros, before one has any other.
func (s *Sums) BlankRun(first, n int64) (run int64, err error) {
	for ended := false; run < n && !ended && err == nil; {
		begin := int((first + run) % pageSums)
		count := int(min(int64(pageSums-begin), n-run))
		err = s.withPage((first+run)/pageSums, func(p *page) error {
			if s.inHole(p) {
				run += int64(count)
				return nil
			}
			if err := s.load(p, false); err != nil {
				return err
			}
			for _, sum := range p.sums[begin:][:count] {
				if ended = sum != 0 && sum != Blank; ended {
					break
				}
				run++
			}
			return nil
		})
	}
	return run, err
}
