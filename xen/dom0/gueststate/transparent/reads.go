package transparent

import "holdfast/xen/hypervisor/state"

// A block backend keeps up to a thousand pages of each ring mapped (persistent grants), and writes the data of reads into them without a
// trace in the dirty log. But they are only bounce buffers: blkfront copies the data out when it consumes the response, and a read without
// a response is performed again in the twin. So a checkpoint needs just the pages of reads that are answered and not consumed.

// Where a request has its segments, each of which begins with a grant reference: io/blkif.h.
const (
	blockRead     = 0 // operations, in a request's first byte
	blockIndirect = 6 // the second byte has the real one

	directCount, directSegments  = 1, 24
	indirectCount, indirectPages = 2, 28 // the references of pages that have the segments
	mostIndirectPages            = 8
	segmentBytes                 = 8
)

// mayHaveResponses reports whether the driver may not have consumed all responses in the copy of a ring. Once it has, it asks for an event
// for the next one.
func (r *ring) mayHaveResponses() bool {
	return order.Uint32(r.copied[ringResponseEvent:]) != order.Uint32(r.copied[ringResponses:])+1
}

// noteRead adds the pages of a request to r.readInto, if it is a read. The driver may be halfway through its response. It ends a grant only
// after it has copied all the data, so a reference that is not valid any more is of no concern.
func (r *ring) noteRead(request []byte, p *physical, grants grantTable) {
	note := func(segments []byte, count int) {
		for i := range min(count, len(segments)/segmentBytes) {
			if f, granted := grants.writable(order.Uint32(segments[i*segmentBytes:])); granted {
				r.readInto = append(r.readInto, f)
			}
		}
	}
	switch {
	case request[0] == blockRead:
		note(request[directSegments:], int(request[directCount]))
	case request[0] == blockIndirect && request[1] == blockRead:
		left := int(order.Uint16(request[indirectCount:]))
		for i := 0; i < mostIndirectPages && left > 0; i, left = i+1, left-state.PageBytes/segmentBytes {
			if f, granted := grants.writable(order.Uint32(request[indirectPages+4*i:])); granted {
				note(p.page(f), left)
			}
		}
	}
}
