package transparent

import (
	"bytes"
	"fmt"
	"slices"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// The FIFO event channel interface: event_channel.h. Each port has a word in the event array. Pending events are linked into one queue
// for each vCPU and priority. The heads are in the guest's memory, but the tails are Xen's own.
const (
	eventsPerPage  = state.PageBytes / 4
	mostEventPages = 128

	eventPending = 1 << 31
	eventMasked  = 1 << 30
	eventLinked  = 1 << 29
	eventBusy    = 1 << 28
	eventLink    = 1<<17 - 1

	controlBytes = 72 // struct evtchn_fifo_control_block
	virqTimer    = 0

	timerPriority, defaultPriority = 0, 7
)

// isTimer reports whether a port is a vCPU's timer. Linux gives those the highest priority, and leaves the others at the default.
func isTimer(p hypercall.Port) bool { return p.Kind == hypercall.PortVIRQ && p.Source == virqTimer }

// eventQueues is a copy of a guest's event array, followed by the page of each vCPU's control block.
type eventQueues struct {
	frames     []state.Frame
	arrayPages int
	vcpus      []vcpu
	copied     []byte
}

func newEventQueues(s *setup) *eventQueues {
	q := &eventQueues{frames: slices.Clone(s.EventArray), arrayPages: len(s.EventArray), vcpus: s.VCPUs}
	for _, v := range s.VCPUs {
		q.frames = append(q.frames, v.Control)
	}
	q.copied = make([]byte, len(q.frames)*state.PageBytes)
	return q
}

func (q *eventQueues) page(i int) []byte { return q.copied[i*state.PageBytes:][:state.PageBytes] }

func (q *eventQueues) word(port uint32) uint32 { return order.Uint32(q.copied[4*port:]) }

func (q *eventQueues) take(p *physical) {
	for i, f := range q.frames {
		copy(q.page(i), p.page(f))
	}
}

// unchanged reports whether the guest still has what take has copied. Xen may have been linking an event then. While the guest is paused it
// does so at most once for each port.
func (q *eventQueues) unchanged(p *physical) bool {
	for i, f := range q.frames {
		if !bytes.Equal(q.page(i), p.page(f)) {
			return false
		}
	}
	return true
}

// tails returns the last event of each queue that is not empty. It fails unless the queue of each linked event is known. before are the
// ports as they were at the last look: one that has moved to another vCPU since may still be in its old queue.
func (q *eventQueues) tails(ports, before []hypercall.Port) ([]uint32, error) {
	type queue struct {
		vcpu  uint32
		timer bool
	}
	var tails []uint32
	var queues []queue
	for port := range uint32(q.arrayPages * eventsPerPage) {
		word := q.word(port)
		if word&(eventLinked|eventBusy) == 0 {
			continue
		}
		i := slices.IndexFunc(ports, func(p hypercall.Port) bool { return p.Number == port })
		if word&eventBusy != 0 || i < 0 || !slices.Contains(before, ports[i]) {
			return nil, fmt.Errorf("%w: its event channel %d was changing", ErrBusy, port)
		}
		if word&eventLink != 0 {
			continue
		}
		in := queue{ports[i].VCPU, isTimer(ports[i])}
		if slices.Contains(queues, in) || !q.ready(ports[i]) {
			return nil, fmt.Errorf("%w: its event channel %d was changing", ErrBusy, port)
		}
		tails, queues = append(tails, port), append(queues, in)
	}
	return tails, nil
}

// ready reports whether the queue of a port is marked as having events. If one that has some is not, its vCPU is consuming it, or Xen is
// about to mark it. The two cannot be told apart, and after the second nobody would ever look at the queue.
func (q *eventQueues) ready(p hypercall.Port) bool {
	priority := defaultPriority
	if isTimer(p) {
		priority = timerPriority
	}
	i := slices.IndexFunc(q.vcpus, func(v vcpu) bool { return v.ID == p.VCPU })
	return i >= 0 && order.Uint32(q.page(q.arrayPages+i))>>priority&1 != 0
}

// liveWord returns a port's word in the domain itself.
func (q *eventQueues) liveWord(p *physical, port uint32) []byte {
	return p.bytes(addressOf(q.frames[port/eventsPerPage])+uint64(port%eventsPerPage)*4, 4)
}

// maskAll keeps Xen from linking any event of the domain.
func (q *eventQueues) maskAll(p *physical) {
	for _, f := range q.frames[:q.arrayPages] {
		page := p.page(f)
		for at := 0; at < len(page); at += 4 {
			order.PutUint32(page[at:], eventMasked)
		}
	}
}

// restore writes the copy back.
func (q *eventQueues) restore(p *physical) {
	for i, f := range q.frames {
		if i < q.arrayPages {
			copy(p.page(f), q.page(i))
		} else {
			copy(p.page(f)[:controlBytes], q.page(i))
		}
	}
}
