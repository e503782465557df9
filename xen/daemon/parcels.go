package daemon

import (
	"time"

	"holdfast/xen/disk/sums"
)

// parcels are data of a guest's disk that belong to messages and operations, each under its numbers until an effect
// names them. The numbers are a session, 0 where the other one is unique without it, and the number in it.
//
// When there is too much, the oldest gives way. The engine lives with that as with a lost message: it asks again, or
// gives the other copy up.
//
// A parcel holds the lease of its data: put takes that over, and take hands it on.
type parcels struct {
	most  int // bytes
	bytes int
	of    map[parcelKey]*parcel
	first *parcel // the oldest
	last  *parcel
}

type parcelKey struct{ session, id uint64 }

type parcel struct {
	key          parcelKey
	data         sums.Data
	came         time.Time
	before, next *parcel
}

// stale is how long data are kept that nobody may ask for any more, such as those of a message that came twice.
const stale = 30 * time.Second

// tidy drops what came before an instant.
func (p *parcels) tidy(since time.Time) {
	for p.first != nil && p.first.came.Before(since) {
		p.drop(p.first)
	}
}

// forget drops what belongs to operations that the engine has no more under way, of which oldest is the oldest; 0: it has none. Numbers rise in one life of a mirror, and
// those of different lives differ in their upper part. What came after something that is still needed goes with that.
func (p *parcels) forget(oldest uint64) {
	const lifeBits = 40
	for n := p.first; n != nil && (oldest == 0 || n.key.id < oldest || n.key.id>>lifeBits != oldest>>lifeBits); n = p.first {
		p.drop(n)
	}
}

// put keeps data, in place of what there was under these numbers.
func (p *parcels) put(session, id uint64, data sums.Data) {
	p.take(session, id).Lease.Release()
	n := &parcel{key: parcelKey{session, id}, data: data, came: time.Now(), before: p.last}
	if p.of == nil {
		p.of = map[parcelKey]*parcel{}
	}
	if p.last == nil {
		p.first = n
	} else {
		p.last.next = n
	}
	p.last, p.of[n.key] = n, n
	for p.bytes += len(data.Bytes); p.bytes > p.most && p.first != n; {
		p.drop(p.first)
	}
}

// get returns what there is under these numbers; its bytes are nil if there is nothing.
func (p *parcels) get(session, id uint64) (data sums.Data) {
	if n := p.of[parcelKey{session, id}]; n != nil {
		data = n.data
	}
	return data
}

// take does so, and removes it.
func (p *parcels) take(session, id uint64) (data sums.Data) {
	if n := p.of[parcelKey{session, id}]; n != nil {
		p.remove(n)
		data = n.data
	}
	return data
}

func (p *parcels) drop(n *parcel) {
	p.remove(n)
	n.data.Lease.Release()
}

func (p *parcels) remove(n *parcel) {
	delete(p.of, n.key)
	p.bytes -= len(n.data.Bytes)
	if n.before == nil {
		p.first = n.next
	} else {
		n.before.next = n.next
	}
	if n.next == nil {
		p.last = n.before
	} else {
		n.next.before = n.before
	}
}
