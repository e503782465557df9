// Package rpo tracks how far each recovery copy is behind its VM.
//
// Only the host that runs a VM can measure that, but the figure is needed most when that host is gone. So the host that keeps the
// copy asks for it every second, and stores the time up to which the copy is certainly complete:
//
//	VM's host ◄── "no point yet", or the age as of the last answer ── host of the copy ──► File
//	          ─── "the oldest write that you lack is 0.3 s old" ────►
//
// That time is the moment before the question minus the age in the answer. It errs on the safe side, needs no common clock, and
// advances while the guest writes nothing. Other members ask one of the two hosts when an operator wants to know.
//
// The node's loop owns all state. The package only reports: no decision about a VM depends on it.
//
// The wiring calls [New] before it starts the node, runs Tracker.Run in a goroutine, and calls Close after the node has stopped.
package rpo

import (
	"context"
	"path/filepath"
	"time"

	"holdfast/engine/dr"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
)

// Config is what a Tracker needs.
type Config struct {
	Node    *node.Node
	Cluster *cluster.Cluster
	State   string // the folder for File
}

// Tracker has this member's knowledge of all recovery copies. Its methods are for the loop, unless they say otherwise.
type Tracker struct {
	node    *node.Node
	cluster *cluster.Cluster
	file    file

	stalls   stalls
	received map[model.VMID]received
	complete map[model.VMID]completion // of the copies on this host
}

// received is another host's report, and an instant at which that host had not made it yet.
type received struct {
	cluster.RecoveryReport
	from model.NodeID
	at   time.Time
}

const (
	// interval is the pause between two questions of a host that keeps recovery copies.
	interval = time.Second
	// staleAfter is when a report no longer describes the present.
	staleAfter = 2*interval + cluster.CallTimeout
	// refreshTimeout is how long a status waits for another host. One that has just failed must not hold it up.
	refreshTimeout = time.Second
)

// New returns a Tracker with what earlier incarnations stored, and registers it with the cluster.
func New(cfg Config) *Tracker {
	t := &Tracker{node: cfg.Node, cluster: cfg.Cluster, received: map[model.VMID]received{}}
	t.file.path = filepath.Join(cfg.State, File)
	var err error
	if t.complete, err = t.file.read(); err != nil {
		t.node.Log().Warn("the age of the recovery copies here is unknown until their VMs' hosts answer", "error", err)
	}
	cfg.Node.BeforeEffects(func() { t.stalls.note(t.node.Stalled()) })
	cfg.Cluster.OnRequest(t.answer)
	return t
}

// Report returns what this member knows of a VM's recovery copy now. known is false if that is nothing.
func (t *Tracker) Report(c *pool.Config) (r cluster.RecoveryReport, known bool) {
	switch t.node.Self() {
	case c.Primary:
		return t.reportSent(c)
	case c.Recovery:
		return t.reportKept(c)
	}
	if last, fresh := t.lastReport(c); fresh {
		return last.current(), true
	}
	return r, false
}

// CompleteUntil returns the time before which a copy has every write, given a result of Report that has an age. Another host's
// measurement counts from when it was asked for: that host may have lost its power since, with writes that it never sent.
func (t *Tracker) CompleteUntil(c *pool.Config, r cluster.RecoveryReport) time.Time {
	if r.Exact && c.Primary != t.node.Self() {
		return t.received[c.VM].at.Add(-*r.Age)
	}
	return time.Now().Add(-*r.Age)
}

// lastReport returns the last report on a VM's present copy. fresh is false if there is none, or its sender has since fallen silent.
func (t *Tracker) lastReport(c *pool.Config) (last received, fresh bool) {
	if last = t.received[c.VM]; last.History != c.History {
		return received{}, false
	}
	heard, _ := t.node.Reach()
	return last, heard.Has(last.from) && time.Since(last.at) < staleAfter
}

// current returns the report as of now. Only a measurement says that the copy is keeping up; any other age keeps growing.
func (r received) current() cluster.RecoveryReport {
	if r.Age != nil && !r.Exact {
		r.Age = new(*r.Age + time.Since(r.at))
	}
	return r.RecoveryReport
}

// reportSent is Report on the VM's host.
func (t *Tracker) reportSent(c *pool.Config) (r cluster.RecoveryReport, known bool) {
	r = cluster.RecoveryReport{VM: c.VM, History: c.History}
	last, fresh := t.lastReport(c)
	if last.from == c.Recovery { // all that there is until the engine has a measurement
		last.Exact = false
		r.Empty, r.Age, known = last.Empty, last.current().Age, true
	}
	point, running := t.node.RecoveryPoint(c.VM)
	if !running {
		return r, known
	}
	if point.Exact {
		r.Empty, r.Age, r.Exact = fresh && last.Empty, new(t.stalls.realAge(point.Age)), true
	}
	if point.State == dr.Copying && !point.Exact && point.Point == 0 && !fresh {
		r.Empty = true
	}
	heard, _ := t.node.Reach()
	r.Sending = heard.Has(c.Recovery)
	if extents := int(c.Disk.Extents); point.State == dr.Copying && extents > 0 {
		r.CopiedPercent = new(uint32(min(99, 100*max(0, extents-point.Backlog)/extents))) // its point is still to come
	}
	return r, known || r.Exact || r.Empty || !r.Sending
}

// reportKept is Report on the host of the copy.
func (t *Tracker) reportKept(c *pool.Config) (r cluster.RecoveryReport, known bool) {
	r = cluster.RecoveryReport{VM: c.VM, History: c.History}
	_, _, usable := t.node.RecoveryCopy(c.VM)
	stored := t.complete[c.VM]
	if stored.History == c.History {
		r.Age = new(max(0, time.Since(stored.Until)))
	}
	opening := r.Age != nil && t.node.Uptime() < staleAfter // a daemon that has just started
	r.Empty = !usable && !opening
	if last, fresh := t.lastReport(c); fresh && last.from == c.Primary {
		r.Sending, r.CopiedPercent = last.Sending, last.CopiedPercent
		if last.Exact {
			r.Age, r.Exact = last.Age, true
		}
	}
	return r, true
}

// answer takes the reports in another member's request, and replies with this host's. It is not for the loop.
func (t *Tracker) answer(_ context.Context, q *cluster.Request, reply *cluster.Reply) {
	if q.Recovery == nil {
		return
	}
	_ = t.node.Do(func() { // or the daemon ends
		t.node.Step(&model.Event{Kind: model.EventWake}) // the engine's ages are as of its last step, which must follow the question
		self := t.node.Self()
		for _, r := range q.Recovery.Kept {
			if c := t.node.Pool().VM(r.VM); c.Primary == self && c.History == r.History {
				t.received[r.VM] = received{r, c.Recovery, time.Now()}
			}
		}
		for _, c := range t.node.Pool().VMs() {
			if c.Recovery == self || c.Recovery != model.NoNode && c.Primary == self {
				if r, known := t.Report(&c); known {
					if r.Exact && r.Age != nil && c.Primary != self { // the asker takes it for a measurement of this moment
						r.Age = new(time.Since(t.CompleteUntil(&c, r)))
					}
					reply.Recovery = append(reply.Recovery, r)
				}
			}
		}
	})
}
