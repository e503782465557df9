package disk

import (
	"slices"
	"sync"
)

// busy keeps apart what must not touch the same blocks at once: a write changes a block and its sum, one after the other.
type busy struct {
	mu    sync.Mutex
	ended *sync.Cond
	spans []span
}

// span is the blocks from first to last.
type span struct{ first, last int64 }

func (s span) has(block int64) bool { return s.first <= block && block <= s.last }

func (b *busy) init() { b.ended = sync.NewCond(&b.mu) }

// take waits until nobody has any of the blocks, and has them until release.
func (b *busy) take(s span) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.taken(s) {
		b.ended.Wait()
	}
	b.spans = append(b.spans, s)
}

func (b *busy) taken(s span) bool {
	for _, o := range b.spans {
		if o.first <= s.last && s.first <= o.last {
			return true
		}
	}
	return false
}

func (b *busy) release(s span) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, o := range b.spans {
		if o == s {
			last := len(b.spans) - 1
			b.spans[i] = b.spans[last]
			b.spans = b.spans[:last]
			break
		}
	}
	b.ended.Broadcast()
}

// all returns the blocks that are taken.
func (b *busy) all() []span {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.spans)
}
