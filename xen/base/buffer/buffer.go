// Package buffer lends the memory in which a guest's writes pass through a host. New memory would have to be cleared and collected for each of them.
//
// To give a buffer back is optional: the collector takes one that is forgotten. To use one that was given back is the error, because it may have
// another guest's data by then. So whoever is in doubt keeps it.
package buffer

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// steps is the logarithm of how many capacities there are from one power of two to the next. A buffer is less than an eighth larger than it has to be.
const steps = 3

// shelves have the buffers that were given back, by their capacity.
var shelves [bits.UintSize << steps]sync.Pool

// shelf returns where buffers for so many bytes are, and their capacity.
func shelf(size int) (_ *sync.Pool, capacity int) {
	last := max(size, 1) - 1
	unit := max(0, bits.Len(uint(last))-1-steps)
	return &shelves[unit<<steps+last>>unit], (last>>unit + 1) << unit
}

// Get returns a buffer of a size, with any content.
func Get(size int) []byte {
	s, capacity := shelf(size)
	if b, ok := s.Get().(*[]byte); ok {
		return (*b)[:size]
	}
	return make([]byte, size, capacity)
}

// Lease counts those who use a buffer, and gives it back after the last one. They may be in several goroutines.
// nil is the lease of memory that is never given back.
type Lease struct {
	buffer  []byte
	holders atomic.Int32
}

// NewLease returns one that its caller holds. Nobody else may have the buffer, up to its capacity.
func NewLease(buffer []byte) *Lease {
	l := &Lease{buffer: buffer}
	l.holders.Store(1)
	return l
}

// Hold adds a holder. Only one who holds the lease may do that.
func (l *Lease) Hold() {
	if l != nil && l.holders.Add(1) <= 1 {
		panic("buffer: held after it was given back")
	}
}

// Release says that one holder uses the buffer no more.
func (l *Lease) Release() {
	if l == nil {
		return
	}
	switch left := l.holders.Add(-1); {
	case left < 0:
		panic("buffer: released more often than held")
	case left == 0:
		spoil(l.buffer)
		if s, capacity := shelf(cap(l.buffer)); capacity == cap(l.buffer) {
			s.Put(&l.buffer)
		}
	}
}
