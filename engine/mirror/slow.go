package mirror

import (
	"time"

	"holdfast/engine/model"
)

// An operation can wait long for a disk that is healthy, behind a burst of writes or behind other VMs. The runner then says when the
// disk last completed something (model.EventDiskProgress), and the replica passes that on. Time-outs count from that instant, so a
// disk that stops is still given up one time-out later.

// busyPatience is how many time-outs an operation may take on a disk that completes others. Then it counts as lost.
const busyPatience = 10

// working is when the disks of each copy were last known to complete requests.
type working struct{ local, remote model.Time }

// deadline returns when an operation that waits for some copies has timed out.
func (w working) deadline(copies side, started model.Time, timeout time.Duration) model.Time {
	since := started
	if copies&local != 0 {
		since = max(since, w.local)
	}
	if copies&remote != 0 {
		since = max(since, w.remote)
	}
	return min(since.Add(timeout), started.Add(busyPatience*timeout))
}

// DiskProgress tells that the local copy's disks completed requests at some time.
func (p *Primary) DiskProgress(at model.Time) { p.working.local = max(p.working.local, at) }

// RemoteWorkedAt returns when the replica's disks were last known to complete requests, or 0.
func (p *Primary) RemoteWorkedAt() model.Time { return p.working.remote }

// DiskProgress passes a model.EventDiskProgress on to the primary.
func (r *Replica) DiskProgress(ev *model.Event, out *model.Effects) {
	if r.session == 0 || r.failed {
		return
	}
	m := out.Send(model.MsgMirrorAck, r.primary, r.vm)
	m.Session, m.Seq, m.Flags = r.session, r.done, model.FlagOn
	m.Epoch = model.Epoch(ev.Duration / time.Microsecond)
}

func (p *Primary) remoteProgress(now model.Time, m *model.Message) {
	age := time.Duration(m.Epoch) * time.Microsecond
	p.working.remote = max(p.working.remote, now.Add(-age))
	if len(p.held.shipped) > 0 && p.held.slowSince == 0 {
		p.held.slowSince = now
	}
}
