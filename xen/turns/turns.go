// Package turns has a connection read on while its reader is held up. Whoever reads a request does best to carry it out himself: to wake another thread takes
// a busy host longer than all else. But a disk may not answer, and others ask for something over the same connection.
package turns

import (
	"sync"
	"time"
)

// heldUp is after what time a reader is relieved. An answer of a slow disk comes sooner.
const heldUp = 100 * time.Millisecond

// Reader is who reads a connection at present. The zero value is ready.
type Reader struct {
	mu    sync.Mutex
	turn  int
	since time.Time // when the present one began to do something else; zero: it reads
}

// Do does something else in between, and reports whether the caller is still the reader then. If not, it reads no more.
func (r *Reader) Do(f func()) bool {
	r.mu.Lock()
	turn := r.turn
	r.since = time.Now()
	r.mu.Unlock()
	f()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.turn != turn {
		return false
	}
	r.since = time.Time{}
	return true
}

// Away returns for how long the reader has been doing something else, or 0.
func (r *Reader) Away() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since.IsZero() {
		return 0
	}
	return time.Since(r.since)
}

// Relieve has another goroutine read on if the reader is held up.
func (r *Reader) Relieve(read func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since.IsZero() || time.Since(r.since) < heldUp {
		return
	}
	r.turn++
	r.since = time.Time{}
	go read()
}

// Group are the connections of which somebody looks after the readers. The zero value is empty.
type Group struct {
	mu   sync.Mutex
	next int
	all  map[int]func()
}

// Add has relieve called with each Relieve of the group, until the function that it returns is called. nil is a group that nobody looks after.
func (g *Group) Add(relieve func()) (remove func()) {
	if g == nil {
		return func() {}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.all == nil {
		g.all = map[int]func(){}
	}
	g.next++
	number := g.next
	g.all[number] = relieve
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.all, number)
	}
}

// Relieve relieves the readers that are held up.
func (g *Group) Relieve() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, relieve := range g.all {
		relieve()
	}
}
