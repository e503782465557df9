package capture

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/xen/hypercall"
	"holdfast/xen/state"
)

// All returns the frames that make up the guest's memory. Read finds the holes between them.
func (g *Guest) All() ([]state.Frame, error) {
	g.unnoticed.source.NewTwin() // no other twin needs all of them
	return g.physmap.All(nil), nil
}

// Changed returns the frames that changed since the last Changed, or Take: in content, or by gaining or losing memory.
// The slice is valid until the next call.
func (g *Guest) Changed() ([]state.Frame, error) {
	defer g.housekeeper.resume(g.often) // no checkpoint may follow
	return g.readLog(g.cleanLog, g.platform.NewTargets)
}

// readLog is Changed, and leaves the housekeeper stopped.
func (g *Guest) readLog(read func() error, newTargets func() (int, error)) ([]state.Frame, error) {
	if err := errors.Join(g.housekeeper.stop(), g.fitBitmap()); err != nil {
		return nil, err
	}
	if err := read(); err != nil {
		return nil, err
	}
	for _, f := range g.marked {
		g.changed.Set(f)
	}
	g.marked = g.marked[:0]
	targets, err := newTargets()
	if err != nil {
		return nil, err
	}
	// A balloon that turns round may give up a frame and take it again between two looks. Nothing shows that but a log that marks new pages.
	turned := targets > 1 || targets == 1 && (g.retargeted || g.physmap.Changing())
	if g.retargeted = targets > 0; g.retargeted {
		if err := g.often.Close(); err != nil {
			return nil, err
		}
	}
	if g.list, err = g.physmap.Update(g.changed.Frames(g.list[:0])); err != nil {
		return nil, err
	}
	if (turned || g.turned) && !g.xen.LogsNewPages() { // twice: the guest may not have seen the new target yet
		g.list = g.physmap.All(g.list[:0])
	}
	if g.turned = turned; g.physmap.Changing() {
		err = g.often.Close()
	}
	return g.list, err
}

func (g *Guest) cleanLog() error { return g.xen.Clean(g.domain, g.changed) }

// peekLog reads the log for a transparent checkpoint, and cleans it only if that pays. Xen logs writes to new memory only after a cleaning.
func (g *Guest) peekLog() error {
	pages, err := g.xen.Peek(g.domain, g.changed)
	if err != nil || g.hot.keep(!g.retargeted && !g.turned && !g.physmap.Changing(), pages) {
		return err
	}
	return g.cleanLog()
}

// MarkDirty has the next Changed or Take include frames that Changed has returned before.
func (g *Guest) MarkDirty(frames []state.Frame) { g.marked = append(g.marked, frames...) }

// fitBitmap makes the bitmap of changes as large as the memory map.
func (g *Guest) fitBitmap() error {
	if g.changed != nil && g.changed.Len() == g.physmap.End() {
		return nil
	}
	larger, err := hypercall.NewBitmap(g.physmap.End())
	if err != nil {
		return fmt.Errorf("domain %d: allocate its dirty page log: %w", g.domain, err)
	}
	old := g.changed
	if g.changed = larger; old == nil {
		return nil
	}
	return old.Free()
}

// Read adds the frames' pages to pages, and notes where the guest has no memory.
func (g *Guest) Read(frames []state.Frame, pages *state.Pages) error {
	g.present = g.physmap.Filter(g.present[:0], frames, pages)
	for batch := range slices.Chunk(g.present, hypercall.Batch) {
		m, err := g.xen.Map(g.domain, batch, false)
		if err != nil {
			return err
		}
		for i, f := range batch {
			if page := m.Page(i); page != nil {
				pages.Add(f, page)
			} else {
				g.physmap.Lost(f)
			}
		}
		if err := m.Unmap(); err != nil {
			return err
		}
	}
	return nil
}

// takePages adds what has changed to pages. The guest is suspended, so every page must be there.
func (g *Guest) takePages(pages *state.Pages, admit func([]state.Frame) error) error {
	read, newTargets := g.cleanLog, g.platform.NewTargets
	if g.unnoticed.stopped != nil {
		if read = g.peekLog; !g.unnoticed.source.UsedStore() {
			newTargets = g.platform.NoticedTargets
		}
	}
	frames, err := g.readLog(read, newTargets)
	if err == nil {
		err = admit(frames)
	}
	if err != nil {
		return err
	}
	g.present = g.physmap.Filter(g.present[:0], frames, pages)
	if err := g.often.Map(g.present, g.physmap.Pages()); err != nil {
		return err
	}
	for i, f := range g.present {
		if g.page(i) == nil {
			return errors.Join(g.often.Close(), fmt.Errorf("domain %d: frame %#x cannot be mapped", g.domain, f))
		}
	}
	first := pages.Len()
	if pages.AddAll(g.present, g.page); g.unnoticed.stopped != nil {
		if err := g.patchPages(pages, first); err != nil {
			return err
		}
	}
	if g.retargeted || g.physmap.Changing() {
		return g.often.Close()
	}
	return nil
}
