package memory

import (
	"encoding/binary"
	"fmt"
	"slices"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// load is a guest's memory beyond its first Pages, and the program that rewrites it. A page is one word, repeated, so a large guest costs a test little.
// The program does not depend on a clock: it runs for a step whenever the daemon looks at the guest, unless the guest is paused or suspended.
type load struct {
	words   []uint64 // by page
	changed []bool
	dirty   int // how many are changed
	next    int // the page that is rewritten next
	step    int // pages per look
	paused  bool
	asked   []func(uint64) // requests that came during the pause
	largest int            // pages of the largest checkpoint
	slowed  bool           // it was paused at some time
	read    int            // pages that were read before that
}

// AddMemory gives the guests that this host makes from now on so many more pages.
func (h *Host) AddMemory(pages int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.morePages = pages
}

// Guest returns a domain by its name; nil if there is none.
func (h *Host) Guest(name string) *Domain {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.domains[name]
}

// Churn has the guest rewrite so many of its added pages, in turn, each time that its pages are read or counted. 0 ends that.
func (d *Domain) Churn(pages int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.load.step = pages
}

// RewriteAll changes all added pages at once, too fast for any throttle.
func (d *Domain) RewriteAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.load.rewrite(len(d.load.words))
}

// AddedMemory returns the content of the added pages, a word for each, or Absent.
func (d *Domain) AddedMemory() []uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.load.words)
}

// LargestCheckpoint returns the most pages that were copied at once while the guest was suspended.
func (d *Domain) LargestCheckpoint() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.load.largest
}

// ReadBeforePause returns how many pages were read while the guest had never been paused.
func (d *Domain) ReadBeforePause() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.load.read
}

// Pause pauses the guest. Run undoes that.
func (d *Domain) Pause() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.load.paused, d.load.slowed = true, true
}

// Paused reports whether the guest is paused.
func (d *Domain) Paused() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.load.paused
}

// unpause ends a pause, and serves who has waited. mu is held.
func (d *Domain) unpause() {
	asked := d.load.asked
	d.load.paused, d.load.asked = false, nil
	for _, answer := range asked {
		d.handle(answer)
	}
}

// work lets the guest's program run for a step. mu is held.
func (d *Domain) work() {
	if d.on && !d.stands && !d.load.paused {
		d.load.rewrite(d.load.step)
	}
}

func (l *load) rewrite(pages int) {
	for range min(pages, len(l.words)) {
		if word := l.words[l.next]; word != Absent {
			l.set(l.next, word+1)
		}
		l.next = (l.next + 1) % len(l.words)
	}
}

func (l *load) set(page int, word uint64) {
	if l.words[page] = word; !l.changed[page] {
		l.changed[page] = true
		l.dirty++
	}
}

// takeChanged appends the frames that have changed, and begins anew.
func (l *load) takeChanged(frames []state.Frame) []state.Frame {
	for i, changed := range l.changed {
		if changed {
			frames = append(frames, state.Frame(Pages+i))
		}
	}
	clear(l.changed)
	l.dirty = 0
	return frames
}

// page returns the content of a frame. That of an added one is valid until the next call. mu is held.
func (d *Domain) page(f state.Frame) []byte {
	if f < Pages {
		return d.pages[f][:]
	}
	binary.LittleEndian.PutUint64(d.scratch[:], d.load.words[f-Pages])
	for n := 8; n < len(d.scratch); n *= 2 {
		copy(d.scratch[n:], d.scratch[:n])
	}
	return d.scratch[:]
}

// change applies the i-th change to the guest's memory. mu is held.
func (d *Domain) change(changes *state.Changes, i int) error {
	f := changes.Frames[i]
	if f >= state.Frame(Pages+len(d.load.words)) {
		return fmt.Errorf("guest %s has no page %d", d.name, f)
	}
	page := d.page(f)
	if changes.Apply(i, page); f >= Pages {
		d.load.words[f-Pages] = binary.LittleEndian.Uint64(page)
	}
	return nil
}

var _ hypervisor.Throttler = source{}

func (s source) Dirty() (int, error) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	if s.d.gone {
		return 0, hypervisor.ErrGone
	}
	s.d.work()
	return s.d.load.dirty, nil
}

var _ hypervisor.DirtyMarker = source{}

func (s source) MarkDirty(frames []state.Frame) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	for _, f := range frames {
		if f < Pages {
			s.d.dirty[f] = true
		} else {
			s.d.load.set(int(f-Pages), s.d.load.words[f-Pages])
		}
	}
}

func (s source) Pause() error {
	s.d.Pause()
	return nil
}

func (s source) Unpause() error {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	s.d.unpause()
	return nil
}
