package volume

import (
	"errors"
	"slices"
	"time"

	"holdfast/xen/disk"
)

// A VM may stay off for long, as a template does. The scrubber then visits its closed copy in jobs on the opener.

const (
	// extentsPerVisit bounds how long a start may have to wait for the opener, here or on the host that answers a BlockRequest.
	extentsPerVisit = 16
	// visitInterval is for how long the turns of a round are collected, so that the disks are seldom open.
	visitInterval = time.Minute
)

// restsAt reports whether the copy is in sync, still as a baseline describes it, and not wanted for anything else.
func (v *Volume) restsAt(b *disk.Baseline) bool {
	c := v.env.Config()
	_, choosing := PendingChoice(v.node, &c)
	guarded := c.Off && v.offline.baseline == b && !v.offline.source && !choosing
	return guarded && c.InSync.Has(v.node.Self()) && !b.Changed() && v.offline.failure(&c) == nil && !v.Stale()
}

// suspect has the scrubber read an extent in which another reader of the closed copy has failed. Any goroutine may call it.
func (v *Volume) suspect(extent uint32) {
	v.node.Soon(func() {
		if len(v.scrub.suspects) < scrubBatch {
			v.scrub.suspects = append(v.scrub.suspects, extent)
		}
	})
}

// onOpener runs a job for the closed copy. One that writes to the disks would make a backup fail, and is refused during one.
func (s *scrubber) onOpener(writes bool, job func(disk.Place) error) error {
	v, result, began := s.v, make(chan error, 1), time.Now()
	if err := v.node.Do(func() {
		backedUp := v.offline.backups > 0 || v.HasImage()
		if !v.restsAt(s.baseline) || writes && backedUp {
			result <- errCopyReopens
			return
		}
		v.opener.queue.Add(func() { result <- job(v.opener.place) })
	}); err != nil {
		return err
	}
	err := <-result
	v.node.Sleep(min(time.Since(began), time.Second)) // other VMs use the same disks
	return err
}

// use runs an operation that does not write to the disks, whether the copy is open or closed.
func (s *scrubber) use(do func(*disk.Copy) error) error {
	if s.baseline == nil {
		return s.paced(do)
	}
	return s.onOpener(false, func(p disk.Place) error { return s.baseline.Scrub(p, s.visiting(do)) })
}

// useToRepair is use for Copy.Repair.
func (s *scrubber) useToRepair(do func(*disk.Copy) error) error {
	if s.baseline == nil {
		return s.withOpen(do)
	}
	return s.onOpener(true, func(p disk.Place) error { return s.baseline.Repair(s.v.node.Context(), p, s.visiting(do)) })
}

// visiting keeps the Copy of a visit, which goes on describing the bad blocks and the progress.
func (s *scrubber) visiting(do func(*disk.Copy) error) func(*disk.Copy) error {
	return func(c *disk.Copy) error {
		s.open = c
		return do(c)
	}
}

// confirmClosed stores the checksums that some extents lack, where the other closed copy has the same data. The mirror settles the
// others when the VM runs.
func (s *scrubber) confirmClosed(extents []uint32) error {
	other := s.inSync.Other(s.v.node.Self())
	if len(extents) == 0 || !s.others.Has(other) || !s.requests.due(repairInterval) {
		return nil
	}
	for batch := range slices.Chunk(extents, extentsPerVisit) {
		reply, err := s.v.store.cfg.FetchBlocks(s.v.node.Context(), other, &BlockRequest{VM: s.v.env.ID, Extents: batch})
		if err != nil {
			return err
		}
		if err := s.use(func(c *disk.Copy) (err error) {
			for _, x := range batch {
				s.fillFrom = x + 1
				if sum, read := reply.Sums[x]; read {
					err = errors.Join(err, c.ConfirmExtent(x, sum))
				} else {
					// Blocks that have checksums, as after a revert, need no other copy to get their digests. Without
					// those, a snapshot that shares one of them could not be repaired from a copy.
					err = errors.Join(err, c.ScrubExtent(x, false))
				}
			}
			return err
		}); err != nil {
			return err
		}
	}
	s.requests = backoff{}
	return nil
}
