package mirror

import (
	"fmt"
	"time"
)

// Config holds the mirror's sizes and time-outs.
type Config struct {
	// Extents is the number of extents of the disk, at least 1. ExtentSectors is
	// the size of each in sectors, at least 1. Small extents make resync precise
	// and write intent dear.
	Extents       int
	ExtentSectors uint32
	// ActiveExtents is the number of marked extents above which the mirror makes
	// both copies durable in order to forget marks. More means fewer extra flushes
	// and a longer resync after a crash. At least 1.
	ActiveExtents int
	// Linger is how long the mark of an extent stays after a write at least, and twice that at most, while more than ActiveExtents are marked.
	// Longer: a guest that writes all over its disk waits for fewer records, and a resync copies more. 0: no mark stays.
	Linger time.Duration
	// MarkAhead is how many extents are marked ahead of a sequential writer at most. More: it waits for fewer records, and a resync
	// copies up to that many extents in vain. 0: none.
	MarkAhead uint32
	// FlushAhead is after how many equal bursts of writes the replica's flush is sent before the guest asks for it. Fewer: more
	// commits save a round trip, and more flushes are in vain. 0: never.
	FlushAhead int
	// BlockSectors is the size of the blocks that a resync copies in place of whole extents, where it can. That takes a bit of memory
	// for each block while the other copy is out of sync. 0: the runner knows no model.Parts.
	BlockSectors uint32
	// CopyDepth is the number of extents copied at the same time, at least 1. Without a Window it is one while the guest is busy.
	CopyDepth int
	// Window is how many sectors the resyncs of all VMs may have in flight between a node and one peer; see Primary.Allow. More
	// fills a faster link, and delays a guest's write to an extent that is being copied. 0: each VM copies by itself.
	Window int64
	// HoldWindow is how many scattered writes of an ft guest may wait for their checkpoint at first; the replica's speed adjusts that.
	// More: the first burst needs fewer checkpoints, and delays output longer if the replica's disk is slow. 0: there is no bound.
	HoldWindow int
	// IOTimeout is the time after which a copy counts as failed if an operation waits for it, and its disks complete nothing.
	IOTimeout time.Duration
	// Resend is the time after which something unacknowledged is sent again.
	Resend time.Duration
	// Compare is the time in which both copies are compared as a whole, again and again; Week suits most disks. 0: they never are.
	// Short: wrong data are found sooner, and both disks have more to read.
	Compare time.Duration
}

// Week is how long comparing a disk takes where nobody says otherwise: of 1 TB that reads 1.7 MB/s.
const Week = 7 * 24 * time.Hour

// Validate returns an error that names the first field out of range.
func (c *Config) Validate() error {
	switch {
	case c.Extents < 1:
		return fmt.Errorf("mirror: Extents is %d; it must be at least 1", c.Extents)
	case c.ExtentSectors < 1:
		return fmt.Errorf("mirror: ExtentSectors is %d; it must be at least 1", c.ExtentSectors)
	case c.ActiveExtents < 1:
		return fmt.Errorf("mirror: ActiveExtents is %d; it must be at least 1", c.ActiveExtents)
	case c.CopyDepth < 1:
		return fmt.Errorf("mirror: CopyDepth is %d; it must be at least 1", c.CopyDepth)
	case c.Window < 0:
		return fmt.Errorf("mirror: Window is %d; it must not be negative", c.Window)
	case c.HoldWindow < 0:
		return fmt.Errorf("mirror: HoldWindow is %d; it must not be negative", c.HoldWindow)
	case c.IOTimeout <= 0 || c.Resend <= 0:
		return fmt.Errorf("mirror: IOTimeout %v and Resend %v must be positive", c.IOTimeout, c.Resend)
	case c.Compare < 0 || c.Linger < 0:
		return fmt.Errorf("mirror: Compare %v and Linger %v must not be negative", c.Compare, c.Linger)
	}
	return nil
}

// CopyState is where a copy stands; see the package comment.
type CopyState uint8

// The states of a copy.
const (
	Absent CopyState = iota
	Opening
	Copying
	Joined
	InSync
)

var copyStateNames = [...]string{"absent", "opening", "copying", "joined", "in-sync"}

func (s CopyState) String() string { return copyStateNames[s] }

// side is one bit for each of the two copies.
type side uint8

const (
	local side = 1 << iota
	remote
)
