package transparent

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/hypervisor/state"
)

// blockQueue is a block ring with its driver, which works in the steps of Linux' blkfront, and its backend.
type blockQueue struct {
	*guest
	guestRing
	size  uint32
	steps []func() // the rest of what the driver does under its lock

	produced, consumed uint32
	free               []uint64
	serial             uint64
	preparing          bool

	taken, answered uint32
	working         []uint64          // the IDs that the backend has taken from the ring
	unpublished     []uint64          // and those that it has written a response for
	unanswered      map[uint64][]byte // requests by ID, from req_prod until rsp_prod has passed them
}

// newBlockQueue begins with an empty ring at an index.
func newBlockQueue(g *guest, r guestRing, index uint32) *blockQueue {
	q := &blockQueue{guest: g, guestRing: r, size: uint32(32 * r.pages), unanswered: map[uint64][]byte{}}
	q.produced, q.consumed, q.taken, q.answered = index, index, index, index
	for id := range uint64(q.size) {
		q.free = append(q.free, id)
	}
	g.Write(r.address, words(index, index+1, index, index+1))
	g.PutUint32(r.info+ringConsumed, index)
	return q
}

func (q *blockQueue) slot(ring []byte, index uint32) []byte { return ring[64+index%q.size*112:][:112] }
func (q *blockQueue) ring() []byte                          { return q.Bytes(q.address, q.pages*state.PageBytes) }
func (q *blockQueue) shadow(id uint64) uint64               { return q.info + ringShadows + id*shadowBytes }

func (q *blockQueue) step() {
	if len(q.steps) > 0 {
		q.steps[0]()
		q.steps = q.steps[1:]
	}
}

func (q *blockQueue) finish() {
	for len(q.steps) > 0 {
		q.step()
	}
}

// submit begins a request. Its first bytes are the operation.
func (q *blockQueue) submit(operation ...byte) {
	if q.finish(); q.produced-q.consumed == q.size {
		return
	}
	id, index, request := q.free[0], q.produced, make([]byte, 112)
	q.free, q.produced, q.serial = q.free[1:], q.produced+1, q.serial+1
	for at := 16; at < len(request); at += 8 {
		order.PutUint64(request[at:], q.serial)
	}
	copy(request, operation)
	order.PutUint64(request[8:], id)
	q.steps = []func(){
		func() { q.preparing = true; q.PutUint64(q.shadow(id)+shadowOwner, q.Virtual(q.serial)) },
		func() { q.PutUint64(q.shadow(id)+8, id) },
		func() { q.Write(q.shadow(id), request) },
		func() { copy(q.slot(q.ring(), index), request) },
		func() { q.preparing, q.unanswered[id] = false, request; q.PutUint32(q.address, index+1) },
	}
}

// complete begins the driver's interrupt handler, which stores rsp_cons and rsp_event last.
func (q *blockQueue) complete() {
	q.finish()
	responses := order.Uint32(q.ring()[8:])
	for i := q.consumed; i != responses; i++ {
		id := order.Uint64(q.slot(q.ring(), i))
		q.steps = append(q.steps,
			func() { q.PutUint64(q.shadow(id)+8, 0x0fffffff) },
			func() { q.PutUint64(q.shadow(id)+shadowOwner, 0); q.free = slices.Insert(q.free, 0, id) })
	}
	q.steps = append(q.steps, func() { q.consumed = responses; q.PutUint32(q.info+ringConsumed, responses) },
		func() { q.PutUint32(q.address+12, responses+1) })
}

// answer writes the response for the nth request that the backend works on, over the oldest request in the ring.
func (q *blockQueue) answer(n int) {
	for ; q.taken != order.Uint32(q.ring()); q.taken++ {
		q.working = append(q.working, order.Uint64(q.slot(q.ring(), q.taken)[8:]))
	}
	if len(q.working) > 0 {
		n %= len(q.working)
		copy(q.slot(q.ring(), q.answered), words(uint32(q.working[n]), 0, 1, 0))
		q.answered, q.unpublished = q.answered+1, append(q.unpublished, q.working[n])
		q.working = slices.Delete(q.working, n, n+1)
	}
}

func (q *blockQueue) publish() {
	q.PutUint32(q.address+8, q.answered)
	for _, id := range q.unpublished {
		delete(q.unanswered, id)
	}
	q.unpublished = nil
}

func TestBlockRingHasExactlyTheUnansweredRequests(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := protect(t, boot(options{queues: rapid.IntRange(1, 2).Draw(t, "queues"), ringOrder: rapid.IntRange(0, 2).Draw(t, "order")}))
		first := rapid.OneOf(rapid.Uint32Range(1<<32-20, 1<<32-1), rapid.Uint32()).Draw(t, "first index")
		q := newBlockQueue(p.guest, p.rings[blockRing][p.queues-1], first)
		t.Repeat(map[string]func(*rapid.T){
			"submit": func(t *rapid.T) {
				for range rapid.IntRange(1, int(q.size)).Draw(t, "requests") {
					q.submit(1)
				}
			},
			"answer": func(t *rapid.T) {
				for _, n := range rapid.SliceOfN(rapid.IntRange(0, 127), 1, 40).Draw(t, "requests") {
					q.answer(n)
				}
			},
			"run": func(t *rapid.T) {
				for range rapid.IntRange(1, 12).Draw(t, "steps") {
					q.step()
				}
			},
			"publish":  func(*rapid.T) { q.publish() },
			"complete": func(*rapid.T) { q.complete() },
			"": func(t *rapid.T) {
				live, err := bytes.Clone(q.ring()), p.snapshot()
				require.True(t, bytes.Equal(live, q.ring()), "the guest's own ring was written to")
				if err != nil {
					require.ErrorIs(t, err, ErrBusy)
					require.True(t, q.preparing, err)
					return
				}
				copied, requests := p.patched(q.guestRing), [][]byte{}
				require.Equal(t, live[:64], copied[:64])
				for i := q.consumed; i != order.Uint32(copied[8:]); i++ {
					require.Equal(t, q.slot(live, i), q.slot(copied, i), "a response that the driver has not consumed")
				}
				for i := order.Uint32(copied[8:]); i != order.Uint32(copied); i++ {
					requests = append(requests, q.slot(copied, i))
				}
				slices.SortFunc(requests, bytes.Compare)
				require.True(t, slices.EqualFunc(slices.SortedFunc(maps.Values(q.unanswered), bytes.Compare), requests, bytes.Equal), "other requests")
			},
		})
	})
}

func TestBlockRingMustDrainWithoutTheDriversTypes(t *testing.T) {
	p := protect(t, boot(options{noBlkfrontTypes: true}))
	q := newBlockQueue(p.guest, p.rings[blockRing][0], 0)
	q.submit(1)
	q.finish()
	require.ErrorIs(t, p.snapshot(), ErrDraining)
	p.source.verifier.running.Wait() // it has read the tables again, in case the driver was loaded late
	q.answer(0)
	q.publish()
	require.NoError(t, p.snapshot())
}

// bounced is a page that the backend keeps mapped.
type bounced struct {
	address uint64
	ref     uint32
}

func (g *guest) bouncePage() bounced {
	address := g.Allocate(state.PageBytes)
	return bounced{address, g.grant(address, grantReading|grantWriting)}
}

// A backend writes to pages that it keeps mapped without a trace in the dirty log. The guest needs them until it has consumed the response.
func TestCheckpointHasThePagesOfExactlyTheUnconsumedReads(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := protect(t, boot(options{}))
		q := newBlockQueue(p.guest, p.rings[blockRing][0], rapid.Uint32Range(1<<32-3, 1<<32-1).Draw(t, "first index"))
		var pages []bounced
		for range 30 {
			pages = append(pages, p.bouncePage())
		}
		reads, indirect := map[uint64][]state.Frame{}, map[uint64][2]bounced{} // by ID
		t.Repeat(map[string]func(*rapid.T){
			"submit": func(t *rapid.T) {
				if q.finish(); len(q.free) == 0 {
					return
				}
				id, request, operation := q.free[0], make([]byte, 112), rapid.ByteRange(0, 1).Draw(t, "write")
				count, segment := rapid.SampledFrom([]int{1, 11, 12, 514}).Draw(t, "segments"), func(i int) []byte { return request[24+8*i:] }
				if copy(request, []byte{operation, byte(count)}); count > 11 {
					if _, has := indirect[id]; !has {
						indirect[id] = [2]bounced{p.bouncePage(), p.bouncePage()}
					}
					copy(request, []byte{6, operation, byte(count), byte(count >> 8)})
					copy(request[28:], words(indirect[id][0].ref, indirect[id][1].ref))
					segment = func(i int) []byte { return p.Bytes(indirect[id][i/512].address+uint64(i%512*8), 8) }
				}
				first := rapid.IntRange(0, 15).Draw(t, "first page")
				reads[id] = nil
				for i := range count {
					page := pages[first+i%12+i/512*4]
					if order.PutUint32(segment(i), page.ref); operation == 0 {
						reads[id] = append(reads[id], p.frame(page.address))
					}
				}
				q.submit(request...)
				q.finish()
			},
			"answer":   func(t *rapid.T) { q.answer(rapid.IntRange(0, 31).Draw(t, "request")); q.publish() },
			"complete": func(*rapid.T) { q.complete() },
			"run":      func(*rapid.T) { q.step() },
			"": func(t *rapid.T) {
				require.NoError(t, p.snapshot())
				frames, err := p.source.Frames(nil)
				require.NoError(t, err)
				var needed []state.Frame
				for i := q.consumed; i != q.answered; i++ {
					if id := order.Uint64(q.slot(q.ring(), i)); !slices.Contains(q.free, id) {
						needed = append(needed, reads[id]...)
					}
				}
				for _, page := range pages {
					if f := p.frame(page.address); slices.Contains(needed, f) != slices.Contains(frames, f) {
						t.Fatalf("frame %d is needed: %t", f, slices.Contains(needed, f))
					}
				}
			},
		})
	})
}

func TestCheckpointHasAllMappedPagesWithoutTheDriversTypes(t *testing.T) {
	p := protect(t, boot(options{noBlkfrontTypes: true}))
	q, mapped, unused := newBlockQueue(p.guest, p.rings[blockRing][0], 0), p.bouncePage(), p.Allocate(state.PageBytes)
	p.grant(unused, 0)
	expect := func(included bool, when string) {
		q.finish()
		require.NoError(t, p.snapshot())
		p.source.verifier.running.Wait() // it reads the tables again, in case the driver was loaded late
		frames, err := p.source.Frames(nil)
		require.NoError(t, err)
		require.Equal(t, included, slices.Contains(frames, p.frame(mapped.address)), when)
		require.NotContains(t, frames, p.frame(unused))
	}
	expect(false, "while the disk is idle")
	q.submit(0)
	q.finish()
	q.answer(0)
	q.publish()
	expect(true, "when a read is answered")
	expect(true, "until the guest has consumed the response")
	q.complete()
	expect(false, "afterwards")
}
