package disk

import (
	"cmp"
	"errors"
	"io/fs"
	"sync"
)

// Each of a VM's disks is flushed by itself, so that a commit to a log does not wait for what the guest has written elsewhere.

// Flush makes durable what was written to any disk before, for whoever relies on all of it.
func (c *Copy) Flush() error { return c.withUntold(allDisks, c.sync()) }

// FlushDisk is Flush for one of the Disks of the copy's Place.
func (c *Copy) FlushDisk(disk int) error {
	if j, several := c.data.(*joined); !several || disk >= len(j.disks) {
		return c.Flush()
	}
	return c.withUntold(disk, c.syncDisk(disk, c.flusher.mark(), false))
}

// flushWritten is Flush for a copy whose disks nobody else writes to. It skips those that have not been written to since their last flush.
func (c *Copy) flushWritten() error { return c.withUntold(allDisks, c.syncAll(c.flusher.mark(), true)) }

const allDisks = -1

// withUntold adds a failure of a disk that no flush of it has reported yet. The kernel tells of one only once, perhaps to a single write.
func (c *Copy) withUntold(disk int, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for failed, failure := range c.unreported {
		if disk == failed || disk == allDisks {
			err = failure
			delete(c.unreported, failed)
		}
	}
	return err
}

// sync makes durable what was written before.
func (c *Copy) sync() error { return c.syncAll(c.flusher.mark(), false) }

// syncRange does so for the disk with some bytes, and also fails if another flush has failed since a mark of the flusher.
func (c *Copy) syncRange(mark uint64, at, size int64) error {
	if j, several := c.data.(*joined); several {
		if p := j.partAt(at); p != nil && at+size <= p.At+p.Room {
			return c.syncDisk(p.Disk, mark, false)
		}
	}
	return c.syncAll(mark, false)
}

func (c *Copy) syncAll(mark uint64, onlyWritten bool) error {
	j, several := c.data.(*joined)
	if !several {
		return c.syncDisk(0, mark, false)
	}
	failures := make([]error, len(j.disks))
	var group sync.WaitGroup
	for disk := range j.disks {
		group.Go(func() { failures[disk] = c.syncDisk(disk, mark, onlyWritten) })
	}
	group.Wait()
	return cmp.Or(failures...)
}

func (c *Copy) syncDisk(disk int, mark uint64, onlyWritten bool) error {
	return c.flusher.flush(disk, mark, func() error {
		sync, onDisk := c.data.Sync, func(sample) bool { return true }
		if j, several := c.data.(*joined); several {
			if synced := j.synced[disk].Swap(true); synced && onlyWritten {
				return nil
			}
			sync = j.disks[disk].Sync
			onDisk = func(s sample) bool {
				p := j.partAt(s.Sector * Sector)
				return p != nil && p.Disk == disk
			}
		}
		err := c.durabilityCounter.samples.flush(sync, onDisk)
		if err != nil {
			c.syncFailed(disk, err)
		}
		return err
	})
}

func (c *Copy) syncFailed(disk int, err error) {
	if !errors.Is(err, fs.ErrClosed) { // the kernel may have dropped data whose checksums are in the ring
		c.sums.recent.void()
	}
	if j, several := c.data.(*joined); several {
		j.synced[disk].Store(false)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unreported == nil {
		c.unreported = map[int]error{}
	}
	c.failed, c.unreported[disk] = err, err
}
