package storage

import (
	"time"

	"holdfast/sim/disk"
	"holdfast/xen/disk/device"
)

const (
	// pageSize is the unit of writeback.
	pageSize = 4 << 10
	// pageTime is what a slow disk needs to transfer a page, at about 150 MB/s.
	pageTime = 27 * time.Microsecond
	// longestRequest is the most pages that it writes at once.
	longestRequest = 128
)

// medium is the one disk below all copies, while it is slow. It does one request at a time, and the flushes take turns.
type medium struct {
	writeTime time.Duration // of each request; 0: the disk is not slow
	freeAt    time.Time     // when it has done the requests that were submitted
	foreign   int           // requests of another program, which come first
	completed uint64
}

// SetWriteTime makes the disk for copies slow and healthy, like a hard disk: a flush takes so long for each run of adjacent pages.
// 0 ends that.
func (s *Storage) SetWriteTime(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.medium.writeTime = d; d == 0 {
		s.medium.foreign = 0
	}
}

// Congest puts another program's writes ahead of the next flushes on a slow disk. They take so long in all, and replace those that are
// left of the last call. It reports whether the disk is slow.
func (s *Storage) Congest(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.medium.writeTime > 0 {
		s.medium.foreign = int(d / s.medium.writeTime)
	}
	return s.medium.writeTime > 0
}

// markDirty notes the pages of a write that a slow disk has yet to take.
func (s *Storage) markDirty(f *file, at int64, size int) {
	if s.medium.writeTime == 0 {
		return
	}
	if f.dirty == nil {
		f.dirty = map[int64]bool{}
	}
	for page := at / pageSize; page*pageSize < at+int64(size); page++ {
		f.dirty[page] = true
	}
}

// writeBack takes the time that a slow disk needs for the dirty pages of a file.
func (h *handle) writeBack() error {
	s := h.m.s
	s.mu.Lock()
	pages, requests := len(h.file.dirty), 0
	for page := range h.file.dirty {
		if !h.file.dirty[page-1] || page%longestRequest == 0 {
			requests++
		}
	}
	h.file.dirty = nil
	s.mu.Unlock()
	for left := requests; left > 0; {
		foreign := false
		submit := func(*disk.Health) time.Duration {
			m := &s.medium
			if m.writeTime == 0 {
				return 0
			}
			work := m.writeTime
			if foreign = m.foreign > 0; foreign {
				m.foreign--
			} else {
				work += pageTime * time.Duration(pages) / time.Duration(requests)
			}
			m.freeAt = time.Now().Add(max(time.Until(m.freeAt), 0) + work)
			return time.Until(m.freeAt)
		}
		if err := h.m.access(h.file.vm, submit, func(*disk.Health) error { s.medium.completed++; return nil }); err != nil {
			return err
		}
		if !foreign {
			left--
		}
	}
	return nil
}

// Completed implements device.Medium. Only a slow disk has counters.
func (h *handle) Completed() (reads, writes uint64) {
	h.m.s.mu.Lock()
	defer h.m.s.mu.Unlock()
	return 0, h.m.s.medium.completed
}

// Progress implements device.ProgressOf.
func (h *handle) Progress() device.Progress { return h.pacer.Progress(h) }
