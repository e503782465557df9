package engine

import (
	"cmp"
	"math"
	"slices"
	"time"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
)

// resyncs shares the window to each peer (mirror.Config.Window) among the VMs that run here. The most important one gets all that it can
// use, and the others what is left. So they become redundant one after the other, each as early as possible.
type resyncs struct {
	queue  []*vmEntry // the VMs with a demand, the most important first
	meters [model.MaxNode + 1]meter
}

// share is what the node last saw of a VM's mirror.
type share struct {
	mirror *mirror.Primary
	peer   model.NodeID
	demand mirror.Demand
	copied int64
}

// meter measures how fast the resyncs with one peer are together.
type meter struct {
	since  model.Time
	copied int64 // sectors
	active bool
}

// meterSpan is how far a meter looks back at most, and meterWarmUp at least.
const meterSpan, meterWarmUp = time.Minute, time.Second

func (m *meter) add(now model.Time, sectors int64) {
	m.copied += sectors
	if elapsed := now - m.since; elapsed > model.Time(meterSpan) {
		m.since, m.copied = now-elapsed/2, m.copied/2
	}
}

// shareWindows follows each step. It has nothing to do unless that has changed a VM's demand.
func (n *Node) shareWindows() {
	if n.cfg.Mirror.Window == 0 {
		return
	}
	for n.noteDemands() {
		n.grant() // which starts copies, and so may change demands again
	}
}

// noteDemands brings the queue up to date with the VMs that the step has touched, and reports whether any has changed.
func (n *Node) noteDemands() (changed bool) {
	r := &n.resyncs
	if changed, n.shrunk = n.shrunk, false; changed {
		r.queue = slices.DeleteFunc(r.queue, func(t *vmEntry) bool { return n.vm(t.ID()) != t })
	}
	for _, t := range n.touched {
		var now share
		if m := t.Mirror(); m != nil {
			now = share{mirror: m, peer: m.Partner(), demand: m.Demand()}
			_, now.copied = m.Work()
		}
		before := t.share
		if now.mirror == before.mirror && now.copied > before.copied {
			r.meters[now.peer].add(n.now, now.copied-before.copied)
		}
		wasQueued, isQueued := before.demand != mirror.Demand{}, now.demand != mirror.Demand{}
		switch t.share = now; {
		case isQueued && !wasQueued:
			r.queue = append(r.queue, t)
		case wasQueued && !isQueued:
			r.queue = slices.DeleteFunc(r.queue, func(other *vmEntry) bool { return other == t })
			if now.mirror != nil {
				now.mirror.Allow(n.now, 0, &n.out)
			}
		}
		changed = changed || (wasQueued || isQueued) && now != before
	}
	return changed
}

// grant tells each VM in the queue how much it may have in flight.
func (n *Node) grant() {
	r := &n.resyncs
	slices.SortStableFunc(r.queue, n.byImportance)
	var taken, promised [model.MaxNode + 1]int64
	var busy, shared model.NodeSet
	for _, t := range r.queue {
		taken[t.share.peer] += t.share.demand.InFlight
		if busy.Has(t.share.peer) {
			shared = shared.With(t.share.peer)
		}
		busy = busy.With(t.share.peer)
	}
	for id := range r.meters {
		if active := busy.Has(model.NodeID(id)); active != r.meters[id].active {
			r.meters[id] = meter{since: n.now, active: active}
		}
	}
	for _, t := range r.queue {
		s, window := &t.share, n.cfg.Mirror.Window
		if !shared.Has(s.peer) { // a lone resync may fill the link
			window = max(window, s.demand.Wants)
		}
		due := min(s.demand.Wants, window-promised[s.peer])
		promised[s.peer] += due
		allowed := min(due, s.demand.InFlight+max(window-taken[s.peer], 0)) // it gets the rest as the copies of others end
		taken[s.peer] += max(allowed-s.demand.InFlight, 0)
		if s.mirror.Allow(n.now, allowed, &n.out) {
			n.happened(t, !t.Settled())
		}
	}
}

// shortResync is how many windows a resync may have left to go before all others. It delays them by a second or two, and could wait for hours.
const shortResync = 16

// byImportance orders VMs by their rank, then by their level, and then by what they have left to copy.
func (n *Node) byImportance(a, b *vmEntry) int {
	key := func(t *vmEntry) [5]int64 {
		left, _ := t.share.mirror.Work()
		long := min(left/(shortResync*n.cfg.Mirror.Window), 1)
		rank := cmp.Or(n.governor.limits[t.ID()].rank, math.MaxUint32)
		return [...]int64{long, int64(rank), -int64(t.Config().Level), left, int64(t.ID())}
	}
	first, second := key(a), key(b)
	return slices.Compare(first[:], second[:])
}

// Resync returns how many extents a resync that this node runs for the VM has to copy in all, and how many are left. It
// returns 0 and 0 if there is none.
func (n *Node) Resync(vm model.VMID) (total, left int) {
	if t := n.vm(vm); t != nil && t.Mirror() != nil {
		return t.Mirror().Progress()
	}
	return 0, 0
}

// ResyncTime estimates how long that takes, with the resyncs that come before it. It returns 0 if that is not known.
func (n *Node) ResyncTime(vm model.VMID) time.Duration {
	t := n.vm(vm)
	if t == nil || t.share.demand.Wants == 0 {
		return 0
	}
	m := &n.resyncs.meters[t.share.peer]
	elapsed := n.now.Sub(m.since)
	if elapsed < meterWarmUp || m.copied == 0 {
		return 0
	}
	var ahead int64
	for _, other := range n.resyncs.queue {
		if other.share.peer == t.share.peer && n.byImportance(other, t) <= 0 {
			left, _ := other.share.mirror.Work()
			ahead += left
		}
	}
	const longestSeconds = 365 * 24 * 60 * 60
	perSecond := max(m.copied*1000/elapsed.Milliseconds(), 1)
	return time.Duration(min((ahead+perSecond-1)/perSecond, longestSeconds)) * time.Second
}

// Trimming reports whether the trim of an EventTrimIntent is under way.
func (n *Node) Trimming(vm model.VMID) bool {
	t := n.vm(vm)
	return t != nil && t.Trimming()
}
