package capture

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// All returns the frames that make up the guest's memory. Read finds the holes between them.
func (g *Guest) All() ([]state.Frame, error) {
	all := g.AllSet()
	return all.Append(nil, 0, all.Len()), nil
}

// AllSet is All for the daemon, which has no room for a list of a large guest's frames.
func (g *Guest) AllSet() *frameset.Set {
	g.unnoticed.source.NewTwin() // no other twin needs all of them
	all := &frameset.Set{}
	g.physmap.AddAll(all)
	return all
}

// Changed returns the frames that changed since the last Changed, or Take: in content, or by gaining or losing memory. If that Take has
// kept the log, its frames come again. The slice is valid until the next call.
func (g *Guest) Changed() ([]state.Frame, error) {
	defer g.housekeeper.resume(g.often) // no checkpoint may follow
	return g.listChanged(g.log.clean, g.platform.NewTargets)
}

// ChangedSet is to Changed what AllSet is to All.
func (g *Guest) ChangedSet() (*frameset.Set, error) {
	defer g.housekeeper.resume(g.often)
	changed := &frameset.Set{}
	return changed, g.readLog(g.log.clean, g.platform.NewTargets, func() error {
		for f := range g.log.bitmap.All() {
			changed.Add(f)
		}
		changed.Add(g.marked...)
		return g.physmap.UpdateSet(changed)
	})
}

// listChanged is Changed, and leaves the housekeeper stopped.
func (g *Guest) listChanged(read func() error, newTargets func() (int, error)) ([]state.Frame, error) {
	err := g.readLog(read, newTargets, func() (err error) {
		slices.Sort(g.marked)
		g.list, err = g.physmap.Update(g.log.appendWith(g.list[:0], g.marked))
		return err
	})
	return g.list, err
}

// readLog stops the housekeeper and reads the log. update must give its frames and the marked ones to the physmap.
func (g *Guest) readLog(read func() error, newTargets func() (int, error), update func() error) error {
	if err := errors.Join(g.housekeeper.stop(), g.log.fit(g.physmap.End())); err != nil {
		return err
	}
	if g.unseen {
		g.physmap.Distrust()
	}
	g.unseen = true
	if err := read(); err != nil {
		return err
	}
	targets, err := newTargets()
	if err != nil {
		return err
	}
	// A balloon that turns round may give up a frame and take it again between two looks. Nothing shows that but a log that marks new pages.
	turned := targets > 1 || targets == 1 && (g.retargeted || g.physmap.Changing())
	if (turned || g.turned) && !g.xen.LogsNewPages() { // twice: the guest may not have seen the new target yet
		g.physmap.Distrust()
	}
	if g.turned, g.retargeted = turned, targets > 0; g.retargeted {
		if err := g.often.Close(); err != nil {
			return err
		}
	}
	if err := update(); err != nil {
		return err
	}
	if g.marked, g.unseen = g.marked[:0], false; g.physmap.Changing() {
		return g.often.Close()
	}
	return nil
}

// peekLog reads the log for a checkpoint, and cleans it unless keepLog says otherwise. Xen logs writes to new memory only after a cleaning.
func (g *Guest) peekLog() error {
	pages, err := g.log.count()
	if err != nil {
		return err
	}
	if g.keepLog != nil && g.keepLog(pages, !g.retargeted && !g.turned && !g.physmap.Changing()) {
		return g.log.peek(pages)
	}
	return g.log.clean()
}

// MarkDirty has the next Changed or Take include frames that Changed has returned before.
func (g *Guest) MarkDirty(frames []state.Frame) { g.marked = append(g.marked, frames...) }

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
	newTargets := g.platform.NewTargets
	if g.unnoticed.stopped != nil && !g.unnoticed.source.UsedStore() {
		newTargets = g.platform.NoticedTargets
	}
	frames, err := g.listChanged(g.peekLog, newTargets)
	if err != nil {
		return err
	}
	return g.copyPages(frames, pages, admit)
}

// retakePages adds the pages of the last takePages once more, and those that were written since. It leaves the log as it is, so the
// next checkpoint tells the physmap about them.
func (g *Guest) retakePages(pages *state.Pages, admit func([]state.Frame) error) error {
	count, err := g.log.count()
	if err != nil {
		return err
	}
	if err := g.log.peek(count); err != nil {
		return err
	}
	g.list = g.log.appendWith(nil, g.list)
	return g.copyPages(g.list, pages, admit)
}

// copyPages adds the pages of frames in rising order, unless admit refuses them.
func (g *Guest) copyPages(frames []state.Frame, pages *state.Pages, admit func([]state.Frame) error) error {
	if err := admit(frames); err != nil {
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
