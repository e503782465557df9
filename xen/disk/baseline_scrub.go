package disk

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
)

// A closed copy is scrubbed and repaired in short visits, during which its baseline stays valid. A visit has a Copy without a log, so
// only the methods for scrubs and repairs may be used. The disks are not kept open in between, because they are the operator's too.

var errNotAtRest = errors.New("the copy is not known to be as it was closed")

// Scrub visits the copy, and only reads its disks. It needs an earlier Poll or Check that has found no change.
func (b *Baseline) Scrub(p Place, use func(*Copy) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	readOnly := func(path string) (device.Device, error) { return p.devices().OpenReadOnly(path, 0) }
	return b.visit(p, readOnly, func(c *Copy) error {
		known := len(c.Wrong())
		err := use(c)
		if len(c.Wrong()) > known {
			// Later checks skip bad blocks, so they could miss a write from dom0 that was just taken for damage.
			p.syncDisks()
			b.store(p, b.stored.Stamps, !b.untouched(p))
		}
		return err
	})
}

// Repair visits the copy for Copy.Repair, unless a check finds a change.
func (b *Baseline) Repair(ctx context.Context, p Place, use func(*Copy) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.check(ctx, p); err != nil {
		return err
	}
	var begun bool
	err := b.visit(p, p.devices().OpenToRead, func(c *Copy) error {
		// After a crash, the stamps and samples would show a change. Without them, the checksums decide.
		begun, b.saved = true, [2]bool{}
		b.stored.Stamps, b.stored.Samples = make([]stamp, len(b.stored.Stamps)), nil
		if err := b.save(p); err != nil {
			return err
		}
		return use(c)
	})
	if begun {
		b.stored.describe(b.covered(p))
		b.saved = [2]bool{}
		_ = b.save(p) // or the next poll does
	}
	return err
}

// SaveScrub is Copy.SaveScrub for the visits so far. The checksums that they have made in place of void ones count from then on.
func (b *Baseline) SaveScrub(p Place) error {
	return b.Scrub(p, func(c *Copy) error {
		if err := c.SaveScrub(); err != nil {
			return err
		}
		upToDate := c.closedAs.Opening != 0 && slices.Equal(c.blind, unreliableExtents(c.closedAs))
		// A new record would hide that an earlier release has used the copy last.
		if c.closedAs.Unrecorded || upToDate {
			return nil
		}
		b.stored.Read, b.saved, b.current = true, [2]bool{}, false // the next check accepts the longer log
		if err := b.save(p); err != nil {
			return err
		}
		file, err := p.devices().Open(filepath.Join(p.Folder, intentLogFile), 0)
		if err != nil {
			return err
		}
		log, err := intentlog.Open(file)
		if err != nil {
			return errors.Join(err, file.Close())
		}
		opening := log.NewOpening()
		c.sums.changes.renew(c.closedAs.Opening, opening, 0)
		if err := c.sums.blank.Renew(c.closedAs.Opening, opening); err != nil {
			return errors.Join(err, log.Close())
		}
		return errors.Join(log.Rest(c.blind), log.Close())
	})
}

func (b *Baseline) untouched(p Place) bool {
	return weigh(b.covered(p).stamps(), b.stored.Stamps) == untouched
}

func (b *Baseline) visit(p Place, openDisk func(string) (device.Device, error), use func(*Copy) error) (err error) {
	unchanged := b.current && !b.stored.Changed && b.untouched(p) && p.intentLogStamp() == b.intentLog
	if !unchanged || b.reading != nil || Restoring(p) {
		return errNotAtRest
	}
	done, err := p.stay()
	if err != nil {
		return err
	}
	defer done()
	head, state, err := p.ReadIntentLog()
	if err != nil {
		return err
	}
	p = p.sizedAs(&head)
	disks, err := p.openDisksWith(openDisk)
	if err != nil {
		return err
	}
	c := newCopy(p, head)
	c.data, c.closedAs = join(p.Parts, disks), &state
	defer func() { err = errors.Join(err, c.Abandon()) }()
	if k := p.promised(head.Made); state.Lost || k.Count > state.DurabilityCount || undone(c.data, k.Samples) {
		return errLostData // a repair would hide that from the next opening
	}
	if b.visited == nil {
		if err := p.dropDigests(&state); err != nil {
			return err
		}
	}
	if c.sums, err = p.openChecksums(&head, state.Opening); err != nil {
		return err
	}
	if err := c.completeChanges(&state); err != nil {
		return err
	}
	if err := c.holes.load(p, &head, false); err != nil {
		return err
	}
	if last := b.visited; last != nil {
		c.blind, c.scrub = last.blind, last.scrub
	} else {
		c.blind = unreliableExtents(&state)
		c.scrub.load(p, &head, c.blind, false)
	}
	c.some, b.visited = c.blind.Len() > 0, nil
	err = use(c)
	if failure := c.sums.Sync(); failure != nil {
		return errors.Join(err, failure)
	}
	b.visited = c
	return err
}
