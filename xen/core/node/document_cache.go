package node

import (
	"sync"

	"holdfast/engine/model"
)

// caches are shared by a node and its snapshots.
type caches struct {
	vmNames documentCache[struct{ Name string }]
	members documentCache[MemberDocument]
}

// documentCache keeps decoded documents. A status looks up names thousands of times, and decoding them took most of its time.
// Callers share the values, so T must have no pointers, maps or slices.
type documentCache[T comparable] struct {
	entries sync.Map // of *cachedDocument[T], by key
}

type cachedDocument[T comparable] struct {
	data  string // not the revision, which can repeat after a quorum override
	value T
	found bool
}

// read is like Node.Read.
func (c *documentCache[T]) read(r *reader, key model.DocumentKey) (T, bool) {
	data := r.source.Document(key).Data
	if entry, cached := c.entries.Load(key); cached {
		if e := entry.(*cachedDocument[T]); e.data == data {
			return e.value, e.found
		}
	}
	e := &cachedDocument[T]{data: data}
	e.found = r.Read(key, &e.value)
	c.entries.Store(key, e)
	return e.value, e.found
}
