package transparent

import (
	"errors"
	"fmt"

	"holdfast/xen/dom0/gueststate/linux"
)

// A block ring's slot, and where a request and a response have their id: io/blkif.h.
const (
	blockBytes      = 112
	blockRequestID  = 8
	blockResponseID = 0
)

// blkfrontLayout is where Linux' block frontend keeps a copy of each request that it has not completed: its shadow array. The driver
// itself resubmits them from there after a migration. Without it, a checkpoint would have to wait for the disk.
type blkfrontLayout struct {
	rings, ringCount, ringBytes   uint64 // in struct blkfront_info
	sharedRing, consumed, shadows uint64 // in struct blkfront_ring_info
	shadowBytes, request, owner   uint64 // of and in struct blk_shadow
}

// resolveBlkfront returns nil if the tables lack any of it.
func resolveBlkfront(tables *linux.Kernel) *blkfrontLayout {
	r := &resolver{tables: tables}
	l := &blkfrontLayout{
		rings: r.field("blkfront_info", "rinfo", 8), ringCount: r.field("blkfront_info", "nr_rings", 4), ringBytes: r.field("blkfront_info", "rinfo_size", 4),
		sharedRing: r.field("blkfront_ring_info", "ring.sring", 8), consumed: r.field("blkfront_ring_info", "ring.rsp_cons", 4),
		shadows: r.offset("blkfront_ring_info", "shadow"), shadowBytes: r.size("blk_shadow"),
		request: r.field("blk_shadow", "req", blockBytes), owner: r.field("blk_shadow", "request", 8),
	}
	if r.err != nil {
		return nil
	}
	return l
}

// blkfrontRing is a struct blkfront_ring_info in a guest.
type blkfrontRing struct {
	*blkfrontLayout
	space   linux.Space
	address uint64
}

// attachShadows finds the driver's record of each of a disk's rings.
func (k *kernel) attachShadows(xenbusDevice uint64, rings []*ring) error {
	v, l := &virtual{space: k.space}, k.blkfront
	info := v.uint64(xenbusDevice + k.device.driverData)
	first, size, matches := v.uint64(info+l.rings), uint64(v.uint32(info+l.ringBytes)), int(v.uint32(info+l.ringCount)) == len(rings)
	for i, r := range rings {
		r.shadow = &blkfrontRing{l, k.space, first + uint64(i)*size}
		if !matches || pageAt(v, v.uint64(r.shadow.address+l.sharedRing)) != r.frames[0] || l.shadows+uint64(r.slots(blockBytes))*l.shadowBytes > size {
			v.fail("its kernel's record of the device %s is not as its tables say", r.device)
		}
	}
	return v.err
}

// rewrite puts the requests that have no response yet into the slots of the copy from responses on. It notes the reads among the others.
//
// The former are among the shadows in use, less the ones whose response the driver has not consumed. That set is larger only while the driver
// prepares a request, so it is exact if it has the right size.
func (b *blkfrontRing) rewrite(r *ring, responses, requests uint32, p *physical, grants grantTable) error {
	v, slots := &virtual{space: b.space}, r.slots(blockBytes)
	consumed := v.uint32(b.address + b.consumed)
	if v.err == nil && (requests-consumed > slots || responses-consumed > requests-consumed) {
		return fmt.Errorf("the ring of its device %s is damaged", r.device)
	}
	answered := make([]bool, slots)
	for i := consumed; i != responses && v.err == nil; i++ {
		if id := order.Uint64(r.slot(i, blockBytes)[blockResponseID:]); id < uint64(slots) {
			answered[id] = true
		}
	}
	next, exact := responses, true
	for id := range uint64(slots) {
		shadow := b.address + b.shadows + id*b.shadowBytes
		if v.uint64(shadow+b.owner) == 0 {
			continue
		}
		if answered[id] {
			var request [blockBytes]byte
			v.read(shadow+b.request, request[:])
			r.noteRead(request[:], p, grants)
			continue
		}
		if exact = exact && next != requests; exact {
			slot := r.slot(next, blockBytes)
			v.read(shadow+b.request, slot)
			next, exact = next+1, order.Uint64(slot[blockRequestID:]) == id
		}
	}
	if v.err == nil && requests != responses && (!exact || next != requests) {
		return fmt.Errorf("%w: it was preparing a request for its device %s", ErrBusy, r.device)
	}
	return errors.Join(v.err, p.err)
}
