// Package scrub leads the scrub that an operator asks for. It has the host of each copy read all extents, compares what the two copies in
// sync have, and follows what is wrong until that is repaired. It repairs nothing itself: package volume and the engine do.
//
//	read on all hosts ──► intact and equal ──► done
//	        └──► bad or different ──► read again ──► repaired, or written by the guest
//	                                    └──► no progress for repairPatience ──► lost, corrupt or different
//
// The hosts read at different instants, so a block that the guest writes may differ. It needs no repair once it is equal, or has changed
// on both. Only the engine, which compares in order with the guest's writes, decides that an extent has to be replaced.
//
// All progress is kept here, and a request that fails is repeated. So a scrub outlasts a failover, a stop or the restart of another
// member's daemon, and ends with the daemon that leads it. Nothing in this package is for the node's loop.
package scrub

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
	"holdfast/xen/disk/layout"
	"holdfast/xen/vm/volume"
)

const (
	// readPatience is for how long a copy may fail to be read before the scrub goes on without it.
	readPatience = time.Minute
	// repairPatience is how long the scrub waits for the next repair. The hosts try each source at least once in that time.
	repairPatience = 30 * time.Second
	// retryInterval is the pause before an extent is read again.
	retryInterval = 2 * time.Second
	// maxUnsettled is how many extents may wait for that while the scrub goes on.
	maxUnsettled = 1024
)

// Job describes a scrub.
type Job struct {
	// Copies are those to read, and Skipped says why each of the VM's others is not, by host.
	Copies  []Copy
	Skipped map[string]string
	// Layout is that of the disks, and Disks has their names. Space that a disk gets later is not read.
	Layout layout.Layout
	Disks  []string
	// Progress is told how far the scrub is.
	Progress func(percent uint32)
}

// Copy is one host's copy.
type Copy struct {
	Host string
	// InSync is false for a recovery copy, which is behind the others, and so is only checked against its checksums.
	InSync bool
	// Read calls volume.Volume.Scrub on the host. It fills in the VM.
	Read func(context.Context, volume.ScrubRequest) (*volume.ScrubReply, error)
}

// cursor is how far one copy has been read. During a round of requests, it belongs to the goroutine that asks its host.
type cursor struct {
	Copy
	made      *model.Gen // nil until something was read
	next      uint32
	extents   map[uint32]disk.Inspection // those that were read, and not judged yet
	rewrites  map[uint32]int
	bad       map[uint32][]int // blocks that were bad in a read that has failed
	abandoned string           // why it is not read any more; empty: it is
}

type sweep struct {
	*Job
	parts     []layout.Part
	cursors   []*cursor
	unsettled map[uint32]suspects
	result    *Result
}

// Run scrubs a VM. If the context ends, it returns what it has found until then.
func Run(ctx context.Context, job *Job) (*Result, error) {
	parts, err := job.Layout.Parts()
	if err != nil {
		return nil, err
	}
	s := &sweep{Job: job, parts: parts, unsettled: map[uint32]suspects{}, result: newResult(job.Skipped)}
	for _, c := range job.Copies {
		s.cursors = append(s.cursors, &cursor{
			Copy: c, extents: map[uint32]disk.Inspection{}, rewrites: map[uint32]int{}, bad: map[uint32][]int{},
		})
	}
	total := uint32((layout.Size(parts) + job.Layout.Extent - 1) / job.Layout.Extent)
	for x := uint32(0); x < total && len(s.active()) > 0; x++ {
		behind := slices.DeleteFunc(s.active(), func(c *cursor) bool { return c.next > x })
		if len(behind) > 0 {
			job.Progress(uint32(100 * uint64(x) / uint64(total)))
			readAll(ctx, behind, volume.ScrubRequest{From: x, To: total})
		}
		if ctx.Err() != nil {
			break
		}
		s.judgeFirstRead(x)
		if len(s.unsettled) >= maxUnsettled {
			s.settle(ctx)
		}
	}
	if ctx.Err() == nil {
		job.Progress(99) // only the repairs are left
	}
	s.settle(ctx)
	s.result.conclude(s.cursors, ctx.Err() != nil)
	return s.result, nil
}

func (s *sweep) active() []*cursor {
	return slices.DeleteFunc(slices.Clone(s.cursors), func(c *cursor) bool { return c.abandoned != "" })
}

// pair returns the two copies in sync, or nil if fewer are still read.
func (s *sweep) pair() []*cursor {
	inSync := slices.DeleteFunc(s.active(), func(c *cursor) bool { return !c.InSync })
	if len(inSync) != 2 {
		return nil
	}
	return inSync
}

// readAll sends a request to some hosts at once. Afterwards each has read at least its first extent or is abandoned, unless the context
// has ended.
func readAll(ctx context.Context, cursors []*cursor, q volume.ScrubRequest) {
	var reading sync.WaitGroup
	for _, c := range cursors {
		reading.Go(func() { c.read(ctx, q) })
	}
	reading.Wait()
}

// read repeats a request until the host has read something.
func (c *cursor) read(ctx context.Context, q volume.ScrubRequest) {
	for began := time.Now(); ; {
		reply, err := c.Read(ctx, q)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			reply = &volume.ScrubReply{Next: q.From, Failure: "its host does not answer: " + events.Reason(err)}
		}
		if bad := reply.Extents[reply.Next].Bad; bad != nil {
			c.bad[reply.Next] = bad
		}
		if reply.Next > q.From {
			c.accept(reply)
			return
		}
		if time.Since(began) >= readPatience {
			c.abandoned = cmp.Or(reply.Unusable, reply.Failure, "its host reads nothing")
			return
		}
		pause(ctx)
	}
}

// accept keeps what a host has read, unless that is from another copy than before.
func (c *cursor) accept(reply *volume.ScrubReply) {
	if c.made = cmp.Or(c.made, new(reply.Made)); *c.made != reply.Made {
		c.abandoned = "it was replaced meanwhile"
		return
	}
	c.next = max(c.next, reply.Next)
	delete(reply.Extents, reply.Next)
	maps.Copy(c.extents, reply.Extents)
	maps.Copy(c.rewrites, reply.Rewrites)
}

func pause(ctx context.Context) {
	select {
	case <-time.After(retryInterval):
	case <-ctx.Done():
	}
}
