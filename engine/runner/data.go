package runner

import "slices"

// Data that belongs to a message or an operation does not pass the engine. What arrives, or was read, is kept under the
// numbers of its message until an effect names them. Both kinds of store below hold references to it, T, whose zero
// value is none. They return what they do not keep any more, for a runner that counts references.

// item is data under its numbers: a session, 0 if the number is unique without one, and the number in it.
type item[T comparable] struct {
	session, id uint64
	data        T
}

// RingSize is how many writes a Ring remembers: more than the 512 that the engine can ask for (model.IO).
const RingSize = 1024

// Ring remembers the data of the newest writes, each to be read as often as it takes. The zero value is an empty one.
//
// Deprecated: Use Payloads, as the daemon and the simulator do.
type Ring[T comparable] struct {
	items [RingSize]item[T]
	next  int
}

// Put remembers data and returns what gives way to it.
func (r *Ring[T]) Put(session, id uint64, data T) (gone T) {
	e := &r.items[r.next]
	r.next = (r.next + 1) % len(r.items)
	gone = e.data
	*e = item[T]{session: session, id: id, data: data}
	return gone
}

// Replace is Put for what may come more than once: a repetition takes the place of the first one. Else many of them
// would push out what waits for something that was lost.
func (r *Ring[T]) Replace(session, id uint64, data T) (gone T) {
	if e := r.find(session, id); e != nil {
		gone, e.data = e.data, data
		return gone
	}
	return r.Put(session, id, data)
}

// Get returns the newest data under these numbers, or none.
func (r *Ring[T]) Get(session, id uint64) (data T) {
	if e := r.find(session, id); e != nil {
		data = e.data
	}
	return data
}

// find looks at the newest ones first; behind one without data there are no others.
func (r *Ring[T]) find(session, id uint64) *item[T] {
	var none T
	for i := 1; i <= len(r.items); i++ {
		e := &r.items[(r.next-i+len(r.items))%len(r.items)]
		if e.data == none {
			return nil
		}
		if e.id == id && e.session == session {
			return e
		}
	}
	return nil
}

// Clear forgets everything and passes it to drop.
func (r *Ring[T]) Clear(drop func(T)) {
	var none T
	for i := range r.items {
		if e := &r.items[i]; e.data != none {
			drop(e.data)
			*e = item[T]{}
		}
	}
	r.next = 0
}

// Shelf holds data until the message or operation that it belongs to takes it. When there are Size of them, the oldest
// gives way. Size must be set: more than a resync of a whole copy puts there while one extent is lost on its way and
// waits to be sent again.
//
// Deprecated: Use Payloads, as the daemon and the simulator do.
type Shelf[T comparable] struct {
	Size  int
	items []item[T]
}

// Put keeps data, in place of what there was under these numbers, and returns what gives way to it.
func (s *Shelf[T]) Put(session, id uint64, data T) (gone T) {
	if i := s.find(session, id); i >= 0 {
		gone = s.remove(i)
	} else if len(s.items) >= s.Size {
		gone = s.remove(0)
	}
	s.items = append(s.items, item[T]{session: session, id: id, data: data})
	return gone
}

// Take removes what there is under these numbers and returns it, or none.
func (s *Shelf[T]) Take(session, id uint64) (data T) {
	if i := s.find(session, id); i >= 0 {
		data = s.remove(i)
	}
	return data
}

// Get returns what there is under these numbers, or none.
func (s *Shelf[T]) Get(session, id uint64) (data T) {
	if i := s.find(session, id); i >= 0 {
		data = s.items[i].data
	}
	return data
}

func (s *Shelf[T]) find(session, id uint64) int {
	for i := range s.items {
		if e := &s.items[i]; e.id == id && e.session == session {
			return i
		}
	}
	return -1
}

func (s *Shelf[T]) remove(i int) T {
	data := s.items[i].data
	s.items = slices.Delete(s.items, i, i+1)
	return data
}

// Clear forgets everything and passes it to drop.
func (s *Shelf[T]) Clear(drop func(T)) {
	for i := range s.items {
		drop(s.items[i].data)
	}
	clear(s.items)
	s.items = s.items[:0]
}
