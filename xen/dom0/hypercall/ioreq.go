package hypercall

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor/state"
)

// The numbers of memory.h, and the layouts of hvm/ioreq.h.
const (
	resourceIOServer = 0 // XENMEM_resource_ioreq_server
	mostIOServers    = 8 // MAX_NR_IOREQ_SERVERS
	bufferedFrame    = 0
	directFrame      = 1

	// The page of direct requests has a struct ioreq for each vCPU.
	directBytes    = 32
	directSizeAt   = 20
	directStateAt  = 30
	directStateSet = 0x0f // the bits of the state, which is 0 while there is no request

	// The page of buffered requests has the read and the write pointer, and then a ring of struct buf_ioreq.
	bufferedRingAt = 8
	bufferedBytes  = 8
	bufferedSlots  = 511
)

// requestMark is neither the size of a direct request, nor does a buffered one begin with it.
const requestMark = 0xffffffff

// IORequests are the two pages through which Xen hands a guest's accesses to its device model. Xen overwrites a whole slot with each
// request (common/ioreq.c), and nobody reads a slot without one. So marks in the free slots show whether there has been a request.
type IORequests struct {
	memory       []byte
	nextBuffered []byte // the slot that the next buffered request gets; nil: there are no marks
}

// MapIORequests maps those pages. It fails unless the domain has exactly one I/O server, which is then its device model.
func (x *Xen) MapIORequests(d Domain) (*IORequests, error) {
	const what = "map its I/O requests"
	for id := uint32(1); id < mostIOServers; id++ {
		page, err := x.device.MapResource(uint16(d), resourceIOServer, id, directFrame, 1)
		if err == nil {
			err = errors.Join(fmt.Errorf("another emulator is its I/O server %d", id), unix.Munmap(page))
		}
		if !errors.Is(err, unix.ENOENT) {
			return nil, failed(what, d, err)
		}
	}
	memory, err := x.device.MapResource(uint16(d), resourceIOServer, 0, bufferedFrame, 2)
	if err != nil {
		return nil, failed(what, d, err)
	}
	return &IORequests{memory: memory}, nil
}

func (r *IORequests) page(frame int) []byte {
	return r.memory[frame*state.PageBytes:][:state.PageBytes]
}

// Mark sets the marks, unless a request is still open. The guest must stand still.
func (r *IORequests) Mark() {
	r.nextBuffered = nil
	buffered, direct := r.page(bufferedFrame), r.page(directFrame)
	read, write := order.Uint32(buffered), order.Uint32(buffered[4:])
	if read != write {
		return
	}
	for at := 0; at < len(direct); at += directBytes {
		if direct[at+directStateAt]&directStateSet != 0 {
			return
		}
		order.PutUint32(direct[at+directSizeAt:], requestMark)
	}
	r.nextBuffered = buffered[bufferedRingAt+write%bufferedSlots*bufferedBytes:]
	order.PutUint32(r.nextBuffered, requestMark)
}

// Untouched reports whether all requests had been served at the last Mark, and there has been none since. The answer lasts only while
// the guest is paused.
func (r *IORequests) Untouched() bool {
	if r.nextBuffered == nil || order.Uint32(r.nextBuffered) != requestMark {
		return false
	}
	direct := r.page(directFrame)
	for at := 0; at < len(direct); at += directBytes {
		if order.Uint32(direct[at+directSizeAt:]) != requestMark {
			return false
		}
	}
	return true
}

// Close ends the mapping. The marks may stay.
func (r *IORequests) Close() error { return unix.Munmap(r.memory) }
