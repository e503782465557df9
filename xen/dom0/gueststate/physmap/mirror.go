package physmap

import (
	"fmt"
	"slices"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// Writer is what a Mirror asks of a hypervisor: hypercall.Xen.
type Writer interface {
	Reader
	Populate(d hypercall.Domain, frames []state.Frame) (int, error)
	Release(d hypercall.Domain, frames []state.Frame) (int, error)
	SetMaxPages(d hypercall.Domain, pages uint64) error
}

// headroomPages is how far a twin may exceed its memory limit until it runs: 512 MiB. A copy of a running guest can bring the new place of
// moved memory before it tells that the old one is empty, and video memory has up to 256 MiB.
const headroomPages = 512 << 20 / state.PageBytes

// Mirror gives a paused domain memory where the guest has it, and takes it away elsewhere. It is not safe for concurrent use.
type Mirror struct {
	memoryMap
	writer   Writer
	reserved []state.Frame
	maxPages uint64 // as the toolstack set it
	list     []state.Frame
}

// NewMirror looks at every frame of a domain, and raises its memory limit until Finish. Reserved frames are in use by this host, and stay.
func NewMirror(x Writer, d hypercall.Domain, reserved []state.Frame) (*Mirror, error) {
	info, err := x.Info(d)
	if err != nil {
		return nil, err
	}
	frames, err := x.Frames(d)
	if err != nil {
		return nil, err
	}
	m := &Mirror{memoryMap: memoryMap{xen: x, domain: d}, writer: x, reserved: reserved, maxPages: info.MaxPages}
	if err := m.scan(state.Frame(frames), info.Pages); err != nil {
		return nil, err
	}
	return m, x.SetMaxPages(d, m.maxPages+headroomPages)
}

// Reserved reports whether a frame is in use by this host, and must not be written.
func (m *Mirror) Reserved(f state.Frame) bool { return slices.Contains(m.reserved, f) }

// Release takes away what the domain has in the ranges. If there is any, unmap is called first: a page that dom0 has mapped is not freed.
func (m *Mirror) Release(absent []state.Range, unmap func() error) error {
	for _, r := range absent {
		for f := m.present.Next(r.First); f < r.End; { // in batches: a balloon may have most of a large guest
			for m.list = m.list[:0]; f < r.End && len(m.list) < hypercall.Batch; f = m.present.Next(f + 1) {
				if !m.Reserved(f) {
					m.list = append(m.list, f)
				}
			}
			if len(m.list) == 0 {
				break
			}
			if err := unmap(); err != nil {
				return err
			}
			m.present.Remove(m.list...)
			if err := m.change(m.writer.Release, "could not be taken from it"); err != nil {
				return err
			}
		}
	}
	return nil
}

// Populate gives the domain memory at those of the frames where it has none.
func (m *Mirror) Populate(frames []state.Frame) error {
	m.list = m.list[:0]
	for _, f := range frames {
		if m.present.Has(f) {
			continue
		}
		if err := checkEnd(m.domain, f+1, m.maxPages); err != nil {
			return err
		}
		m.list = append(m.list, f)
		m.present.Add(f)
	}
	return m.change(m.writer.Populate, "could not be added: this host has no free memory, or the guest has more than its configuration says")
}

// change applies a hypercall to all frames of the list.
func (m *Mirror) change(call func(hypercall.Domain, []state.Frame) (int, error), failure string) error {
	for batch := range slices.Chunk(m.list, hypercall.Batch) {
		n, err := call(m.domain, batch)
		if err != nil {
			return err
		}
		if n < len(batch) {
			return fmt.Errorf("domain %d: frame %#x %s", m.domain, batch[n], failure)
		}
	}
	return nil
}

// Finish restores the memory limit. A domain that has more by then keeps it.
func (m *Mirror) Finish() error {
	info, err := m.xen.Info(m.domain)
	if err != nil {
		return err
	}
	return m.writer.SetMaxPages(m.domain, max(m.maxPages, info.Pages))
}
