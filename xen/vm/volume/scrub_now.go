package volume

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
)

// The command scrub has the copy read out of turn, a few extents for each request, so nothing of it outlives a request here. The scrubber
// and the engine repair what those reads find, as they do after any other.

// requestTime is after how long a ScrubRequest is answered with what has been read so far.
const requestTime = time.Second

// ScrubRequest asks a host to read some extents of its copy from the medium. Members send it to each other.
type ScrubRequest struct {
	VM model.VMID `json:"vm"`
	// From and To are the first extent, and the one after the last. If they are equal, the reply only says whether the copy is usable.
	From uint32 `json:"from"`
	To   uint32 `json:"to"`
	// Repair has the copy's bad blocks repaired at once, even if that has failed lately.
	Repair bool `json:"repair,omitempty"`
	// Compare has the engine compare the extent From, which makes the copies of a running VM equal there.
	Compare bool `json:"compare,omitempty"`
}

// AwaitsResync is ScrubReply.Unusable for a copy that is only out of date.
const AwaitsResync = "it is out of date"

// ScrubReply answers a ScrubRequest.
type ScrubReply struct {
	// Unusable is why the copy cannot be scrubbed until it is resynced or an operator acts, and Failure why Next cannot be read just now.
	Unusable string `json:"unusable,omitempty"`
	Failure  string `json:"failure,omitempty"`
	// Next is the first extent that was not read, and Made tells the copy from one that replaces it.
	Next uint32    `json:"next"`
	Made model.Gen `json:"made,omitempty"`
	// Extents leaves out the holes. After a Failure, it may have bad blocks of Next.
	Extents map[uint32]disk.Inspection `json:"extents,omitempty"`
	// Rewrites says how often the engine has replaced each of the extents that were read, since the daemon started.
	Rewrites map[uint32]int `json:"rewrites,omitempty"`
}

func (s *scrubState) noteRewrite(extent uint32) {
	if s.rewrites == nil {
		s.rewrites = map[uint32]int{}
	}
	s.rewrites[extent]++
}

// whyUnusable returns ScrubReply.Unusable.
func (v *Volume) whyUnusable() string {
	c, self := v.env.Config(), v.node.Self()
	_, _, hasPoint := v.node.Engine().RecoveryCopy(v.env.ID)
	switch {
	case v.Failure() != "":
		return v.Failure()
	case v.offline.changed():
		return "it was changed from dom0"
	case c.Recovery == self && !hasPoint:
		return "it is not complete yet"
	case v.node.Diverged(v.env.ID).Has(self):
		return "it has diverged"
	case v.Stale():
		return "it may lack data"
	case c.Recovery != self && !c.InSync.Has(self):
		return AwaitsResync
	}
	return ""
}

// Scrub answers a ScrubRequest. It leaves the disks to the guest for as long as it has used them. It is not for the loop.
func (v *Volume) Scrub(ctx context.Context, q *ScrubRequest) (*ScrubReply, error) {
	reply := &ScrubReply{Next: q.From, Extents: map[uint32]disk.Inspection{}, Rewrites: map[uint32]int{}}
	var s *scrubber // only reads; the volume's own one may be busy with a repair for long
	if err := v.node.Do(func() {
		if reply.Unusable = v.whyUnusable(); reply.Unusable == "" && v.mayScrub() {
			s = &scrubber{backgroundReader: backgroundReader{v: v, open: v.copy.open}, baseline: v.offline.baseline}
			s.mode = v.scrubMode()
		}
	}); err != nil {
		return nil, err
	}
	if s == nil {
		reply.Failure = "it is being opened, closed or resynced, or the guest does not use it through Holdfast"
		return reply, nil
	}
	err := s.inspect(ctx, q, reply)
	if err != nil {
		reply.Failure = events.Reason(err)
	}
	v.node.Sleep(min(s.busy, time.Second))
	return reply, v.node.Do(func() { s.followUp(q, reply) })
}

// inspect reads the extents of a request, until it has read extentsPerVisit that have data, or its time is over.
func (s *scrubber) inspect(ctx context.Context, q *ScrubRequest, reply *ScrubReply) error {
	visitTime := burst
	if s.baseline != nil {
		visitTime = requestTime
	}
	began := time.Now()
	wantsMore := func() bool {
		return reply.Next < q.To && len(reply.Extents) < extentsPerVisit && time.Since(began) < requestTime && ctx.Err() == nil
	}
	visit := func(c *disk.Copy) error {
		head := c.Head()
		if reply.Made = head.Made; q.To > head.Extents {
			return errors.New("it is smaller than the VM's disks")
		}
		// A visit always reads one extent, however long it has had to wait for the disks.
		for visited := time.Now(); ; {
			found, err := c.InspectExtent(reply.Next, s.mode.storesChecksums())
			if found.Sums != nil || found.Bad != nil {
				reply.Extents[reply.Next] = found
			}
			if err != nil {
				return err
			}
			if reply.Next++; !wantsMore() || time.Since(visited) >= visitTime {
				return nil
			}
		}
	}
	for wantsMore() {
		if err := s.use(visit); err != nil {
			return err
		}
	}
	return nil
}

// followUp has what a request has found repaired, and completes its reply. It is for the loop.
func (s *scrubber) followUp(q *ScrubRequest, reply *ScrubReply) {
	v := s.v
	v.scrub.retryRepairs = v.scrub.retryRepairs || q.Repair
	for x, found := range reply.Extents {
		if found.Bad != nil && s.baseline != nil { // the scrubber learns of a closed copy's bad blocks only from a visit
			v.suspect(x)
		}
	}
	for x, count := range v.scrub.rewrites {
		if q.From <= x && x < reply.Next {
			reply.Rewrites[x] = count
		}
	}
	// The engine can also replace an extent whose bad blocks could not be singled out, or recorded.
	extent, compares := q.From, q.Compare
	if reply.Failure != "" {
		extent, compares = reply.Next, true
	}
	if compares && s.mode == scrubMirrored && s.baseline == nil && extent < v.head.Extents {
		extents := model.NewBitmap(int(v.head.Extents))
		extents.Set(extent)
		v.env.Later(model.Event{Kind: model.EventScrub, Data: extents.Bytes()})
	}
}
