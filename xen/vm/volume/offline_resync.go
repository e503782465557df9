package volume

import (
	"errors"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/disk"
)

// The engine also resyncs a VM that is off. The guard opens the copy for that when a check has found no change from dom0:
//
//	source   is only read, and keeps its baseline. It is closed again as soon as anything else needs it, or its stamps change
//	target   is overwritten, so it has no baseline until the resync is over. It is closed and checked if another program opens it for writing

// stopPatience is how long a stop waits for the resync that follows it. Most take a moment, and an operator may want the disks next.
const stopPatience = 10 * time.Second

// AcceptsResync reports whether the copy may follow a new session. While the VM is off, that waits for the guard's check, which
// would also end the session.
func (v *Volume) AcceptsResync() bool {
	c, g := v.env.Config(), &v.offline
	servesGuest := c.InSync.Has(v.node.Self()) && !v.node.Resyncs(c.VM) // one that is still shutting down on the other host
	return !c.Off || servesGuest || g.source || !g.active() && g.closedIn == c.Gen
}

// awaitsBaseline reports whether the guest has ended here, and the guard has yet to close the copy.
func (g *offlineGuard) awaitsBaseline(c *pool.Config) bool {
	return c.Off && c.Primary == g.v.node.Self() && !g.v.guest.Domains().Running && g.closedIn != c.Gen
}

// finishesStop reports whether a resync has followed the end of the guest here, and is worth waiting for.
func (g *offlineGuard) finishesStop() bool {
	n := g.v.node
	return g.v.env.Config().Primary == n.Self() && n.Resyncs(g.v.env.ID) && !g.changed() && time.Since(g.closedAt) < stopPatience
}

// wantedForResync reports whether the engine needs the copy of a VM that is off, and no backup or restore does.
func (g *offlineGuard) wantedForResync(c *pool.Config) bool {
	return c.Off && g.v.node.Resyncs(c.VM) && g.backups == 0 && !g.v.HasImage() && g.v.restore.held == nil
}

// openForResync opens the copy after a check. If that could not be made, as while the disk is mounted, it is repeated.
func (g *offlineGuard) openForResync(err error) {
	v, b, open, c := g.v, g.baseline, g.pendingOpen, g.v.env.Config()
	if b == nil || g.changed() || open == nil || !g.wantedForResync(&c) {
		return
	}
	switch pending, _ := g.choice(&c); {
	case err != nil:
		g.retryAt = time.Now().Add(baselinePollInterval)
	case pending:
	case c.InSync.Has(v.node.Self()):
		g.pendingOpen, g.source = nil, true
		v.store.sources = append(v.store.sources, g)
		v.open(open)
		v.opener.queue.Add(func() { b.BeginReading(v.opener.place) })
	default:
		g.beginOverwriting()
		g.end()
	}
}

// beginOverwriting notes that the copy is about to be opened as a target.
func (g *offlineGuard) beginOverwriting() {
	g.target, g.watched, g.closedIn = true, true, g.v.env.Config().Gen
}

// CloseSources closes the copies that a resync reads, once their VM is on. It must follow each step of the engine: until the next poll
// the engine could boot the guest from the open copy, without the check for changes from dom0.
func (s *Store) CloseSources() {
	s.sources = slices.DeleteFunc(s.sources, func(g *offlineGuard) bool {
		c := g.v.env.Config()
		reads := g.source && c.Homes.Has(g.v.node.Self())
		if reads && !c.Off {
			g.v.node.Soon(g.advance)
		}
		return !reads
	})
}

// endReading closes a copy that is open as a source.
func (g *offlineGuard) endReading() {
	if !g.source {
		return
	}
	b := g.baseline
	g.source, g.polledAt = false, time.Time{}
	g.v.closeCopy(func(o *opener) {
		o.close(flushAndSave)
		b.EndReading()
	})
	g.v.node.Step(&model.Event{Kind: model.EventClosed, VM: g.v.env.ID})
}

// flush returns how the copy is flushed. A resync ends with a flush, which fails if dom0 has written to its source meanwhile.
func (g *offlineGuard) flush(how func(*disk.Copy) error) func(*disk.Copy) error {
	if !g.source {
		return how
	}
	b := g.baseline
	return func(c *disk.Copy) error { return errors.Join(how(c), b.CheckStamps()) }
}
