package disk

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// Mark names the beginning of a period on one copy. For a backup whose instant came later, it says: this copy equals the backup, except
// where it has changed since.
type Mark struct {
	Period uint32
	Nonce  uint64
}

// BeginMark starts a period, durably. It must not be called concurrently with itself or with Close.
func (c *Copy) BeginMark() (Mark, error) {
	mark, err := c.sums.changes.begin()
	if err == nil {
		c.sums.recent.endPeriod(mark.Period - 1)
	}
	return mark, err
}

// NoteChanged has some extents count as changed in the present period, durably.
func (c *Copy) NoteChanged(extents model.Bitmap) error {
	for x, ok := extents.Next(0); ok && x < c.head.Extents; x, ok = extents.Next(x + 1) {
		c.sums.changes.note(c.blocksOf(x))
	}
	return c.sums.changes.sync()
}

// completeChanges makes up for the writes that the table may have lost when the copy's last opening was interrupted.
func (c *Copy) completeChanges(state *intentlog.State) error {
	if !c.sums.changes.interrupted(state.Opening) {
		return nil
	}
	if err := c.NoteChanged(unreliableExtents(state)); err != nil {
		return err
	}
	c.sums.changes.rest()
	return nil
}

// takeChanges precedes the record of a new opening. void says that the copy has other data than its records describe.
func (c *Copy) takeChanges(p Place, state *intentlog.State, opening uint64, void bool) error {
	if void {
		_ = c.sums.changes.close() // nothing was written, and the new opening voids the files
		c.sums.changes = p.noChanges(&c.head, opening)
	}
	if err := c.completeChanges(state); err != nil {
		return err
	}
	c.sums.changes.renew(state.Opening, opening, opening)
	return nil
}

var errNoMarks = errors.New("the copy cannot track changes until it has been opened")

// VisitChanges calls use with a closed copy of want's VM, which is only good for BeginMark, NoteChanged and Marked. It does not open the
// disks.
func VisitChanges(p Place, want intentlog.Head, use func(*Copy) error) (err error) {
	done, err := p.stay()
	if err != nil {
		return err
	}
	defer done()
	p.ReplayChecksums()
	head, state, err := p.ReadIntentLog()
	switch {
	case err != nil:
		return err
	case !head.SameVM(want):
		return ErrOther
	case state.Opening == 0 || state.Lost || Restoring(p):
		return errNoMarks
	}
	c := newCopy(p, head)
	c.closedAs = &state
	if c.sums, err = p.openChecksums(&head, state.Opening); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Abandon()) }()
	if err := c.completeChanges(&state); err != nil {
		return err
	}
	return use(c)
}

// ChangesSince returns what has changed since the latest of some marks that the copy honours, or nil if it honours none. That covers
// the writes which have ended by the time that it is asked.
func (c *Copy) ChangesSince(marks []Mark) *ChangesSince {
	c.mu.Lock()
	failed := c.failed
	c.mu.Unlock()
	if failed != nil { // the kernel may have dropped any write since the last flush
		return nil
	}
	return c.sums.changes.since(marks, c.sums.Sums, func(first int64, known []sums.Sum) {
		blocks := span{first, first + int64(len(known)) - 1}
		for x, last := c.extentsOf(blocks); x <= last; x++ {
			if c.isBlind(x) {
				clear(known)
			}
		}
	})
}

// ChangesSince is like Copy.ChangesSince.
func (c *Closed) ChangesSince(marks []Mark) *ChangesSince {
	return c.changes.since(marks, c.sums, c.correct)
}

// readChanges returns those of a closed copy, for a caller who writes nothing. They have no table if there is any doubt about it.
func (p Place) readChanges(head *intentlog.Head, opening uint64) *changeTable {
	t, _ := p.loadChanges(p.devices().OpenReadOnly, head, opening) // the backup reads everything then
	t.lost.Store(t.interrupted(opening))
	return t
}
