package runner

import "holdfast/engine/model"

// Payloads keeps the disk data that belongs to messages and operations until an effect names it: the engine sees numbers
// only. The key is a session, 0 where the number is unique without one, and the number in it.
//
// Above Limit the oldest payloads are evicted. The engine treats that like a lost message: it asks again, or gives the other
// copy up.
//
// The cache owns what it holds: Put takes a payload over, Take hands it on, and all others end in Release.
type Payloads[T any] struct {
	Limit   int     // of the sum of the sizes, in the runner's unit; the newest payload is kept even if it is larger
	Release func(T) // may be nil

	size           int
	byKey          map[payloadKey]*payload[T]
	oldest, newest *payload[T]
}

type payloadKey struct{ session, id uint64 }

type payload[T any] struct {
	key        payloadKey
	data       T
	size       int
	added      model.Time
	prev, next *payload[T]
}

// Put keeps data, in place of what there was under its key. now is only compared with the argument of Expire.
func (c *Payloads[T]) Put(session, id uint64, data T, size int, now model.Time) {
	p := &payload[T]{key: payloadKey{session, id}, data: data, size: size, added: now}
	if old := c.byKey[p.key]; old != nil {
		c.drop(old)
	}
	if c.byKey == nil {
		c.byKey = map[payloadKey]*payload[T]{}
	}
	if p.prev = c.newest; p.prev == nil {
		c.oldest = p
	} else {
		p.prev.next = p
	}
	c.newest, c.byKey[p.key] = p, p
	for c.size += size; c.size > c.Limit && c.oldest != p; {
		c.drop(c.oldest)
	}
}

// Get returns the payload under a key, or the zero value. It stays in the cache.
func (c *Payloads[T]) Get(session, id uint64) (data T) {
	if p := c.byKey[payloadKey{session, id}]; p != nil {
		data = p.data
	}
	return data
}

// Take removes the payload under a key and returns it, or the zero value.
func (c *Payloads[T]) Take(session, id uint64) (data T) {
	if p := c.byKey[payloadKey{session, id}]; p != nil {
		c.unlink(p)
		data = p.data
	}
	return data
}

// Size returns the sum of the sizes of all payloads.
func (c *Payloads[T]) Size() int { return c.size }

// Expire drops what was put before an instant, such as the data of a message that came twice: no effect will name it.
func (c *Payloads[T]) Expire(before model.Time) {
	for c.oldest != nil && c.oldest.added < before {
		c.drop(c.oldest)
	}
}

// incarnationShift is where the number of an operation has the incarnation of its mirror. Below, numbers rise.
const incarnationShift = 40

// Trim drops the payloads of operations that the engine has finished, in a cache whose numbers are those of operations.
// oldest is the oldest one under way (Node.Oldest), or 0 if the VM has no mirror here. What was put after a payload that is
// still needed stays as long as that one.
func (c *Payloads[T]) Trim(oldest uint64) {
	for p := c.oldest; p != nil; p = c.oldest {
		if oldest != 0 && p.key.id >= oldest && p.key.id>>incarnationShift == oldest>>incarnationShift {
			return
		}
		c.drop(p)
	}
}

// Clear drops everything.
func (c *Payloads[T]) Clear() { c.Trim(0) }

func (c *Payloads[T]) drop(p *payload[T]) {
	c.unlink(p)
	if c.Release != nil {
		c.Release(p.data)
	}
}

func (c *Payloads[T]) unlink(p *payload[T]) {
	delete(c.byKey, p.key)
	c.size -= p.size
	if p.prev == nil {
		c.oldest = p.next
	} else {
		p.prev.next = p.next
	}
	if p.next == nil {
		c.newest = p.prev
	} else {
		p.next.prev = p.prev
	}
}
