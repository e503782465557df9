package transparent

import (
	"fmt"
	"math/bits"
	"strconv"

	"holdfast/xen/hypervisor/state"
)

// The header of a shared ring: io/ring.h.
const (
	ringRequests      = 0  // req_prod
	ringResponses     = 8  // rsp_prod
	ringResponseEvent = 12 // rsp_event
	ringHeaderBytes   = 64

	mostQueues    = 128
	mostRingOrder = 4
)

type ringKind uint8

const (
	transmitRing ringKind = iota
	receiveRing
	blockRing
	keyboardRing // its indices are all in the page, and nothing is overwritten
)

// ring is one that a frontend shares with its backend, with a copy of it.
//
// The backend keeps working while the guest is paused. The twin's backend continues at rsp_prod, and takes all slots from there to req_prod
// for requests. But a response overwrites a slot, and not always that of its own request. So the copy is made right for each kind of ring.
type ring struct {
	kind   ringKind
	device string
	frames []state.Frame
	shadow *blkfrontRing // nil: requests cannot be read from the guest's driver

	copied   []byte
	readInto []state.Frame // by the reads whose response the copy has for the driver; known only with shadow
}

// rings returns those of a device, by queue.
func (d *device) rings(grants grantTable) (rings []*ring, err error) {
	add := func(kind ringKind, nodes ...string) {
		r := &ring{kind: kind, device: d.Name, copied: make([]byte, len(nodes)*state.PageBytes)}
		for _, node := range nodes {
			ref, notNumber := strconv.ParseUint(d.Nodes[node], 10, 32)
			frame, granted := grants.writable(uint32(ref))
			if notNumber != nil || !granted {
				err = fmt.Errorf("its device %s has no valid grant in %s", d.Name, node)
			}
			r.frames = append(r.frames, frame)
		}
		rings = append(rings, r)
	}
	queues, _ := strconv.Atoi(d.Nodes["multi-queue-num-queues"])
	pageOrder, _ := strconv.Atoi(d.Nodes["ring-page-order"])
	if queues > mostQueues || pageOrder < 0 || pageOrder > mostRingOrder {
		return nil, fmt.Errorf("its device %s has too many queues or ring pages", d.Name)
	}
	for i := range max(queues, 1) {
		queue := ""
		if queues > 1 {
			queue = fmt.Sprintf("queue-%d/", i)
		}
		switch {
		case d.kind() == "vif":
			add(transmitRing, queue+"tx-ring-ref")
			add(receiveRing, queue+"rx-ring-ref")
		case d.kind() == "vkbd":
			add(keyboardRing, "page-gref")
		case pageOrder == 0:
			add(blockRing, queue+"ring-ref")
		default:
			var nodes []string
			for page := range 1 << pageOrder {
				nodes = append(nodes, fmt.Sprintf("%sring-ref%d", queue, page))
			}
			add(blockRing, nodes...)
		}
	}
	return rings, err
}

// take copies the ring of a paused guest. It must come before the dirty log is read, so that the log has the data of each response.
func (r *ring) take(p *physical, grants grantTable) error {
	responses := shared32(p.page(r.frames[0]), ringResponses).Load() // first: the slots before it are complete
	for i, f := range r.frames {
		copy(r.copied[i*state.PageBytes:], p.page(f))
	}
	if p.err != nil || r.kind == keyboardRing {
		return p.err
	}
	order.PutUint32(r.copied[ringResponses:], responses)
	requests := order.Uint32(r.copied[ringRequests:])
	r.readInto = r.readInto[:0]
	switch {
	case r.shadow != nil && (requests != responses || r.mayHaveResponses()):
		return r.shadow.rewrite(r, responses, requests, p, grants)
	case requests == responses:
		return nil
	case r.kind == receiveRing && r.buffersIntact(responses, requests, grants):
		// The flags of a batch's first response, which come before its length, could pass for a grant reference.
		first := ringHeaderBytes + int(responses%r.slots(receiveBytes))*receiveBytes
		if shared64(p.page(r.frames[0]), first).Load() == order.Uint64(r.copied[first:]) {
			return nil
		}
	}
	// A transmit ring drains within microseconds. Packets that wait for their checkpoint do not hold their slots: dom0 copies each one
	// for the plug's packet socket.
	return fmt.Errorf("%w: that of its device %s", ErrDraining, r.device)
}

// slots returns how many entries of that size the ring has.
func (r *ring) slots(size int) uint32 {
	return 1 << (bits.Len(uint((len(r.copied)-ringHeaderBytes)/size)) - 1)
}

func (r *ring) slot(index uint32, size int) []byte {
	return r.copied[ringHeaderBytes+int(index%r.slots(size))*size:][:size]
}

// receiveBytes is the size of a receive ring's slot. A request has its grant reference in the upper half.
const receiveBytes = 8

// buffersIntact reports whether the backend was between two batches of packets. It answers in order, but writes responses before it
// publishes them. In place of the grant reference a response has its length in the upper 16 bits, and a GSO descriptor has its type, 1 or 2.
func (r *ring) buffersIntact(responses, requests uint32, grants grantTable) bool {
	if requests-responses > r.slots(receiveBytes) {
		return false
	}
	for i := responses; i != requests; i++ {
		if _, granted := grants.writable(order.Uint32(r.slot(i, receiveBytes)[4:])); !granted {
			return false
		}
	}
	return true
}
