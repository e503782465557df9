package link

import (
	"math/bits"
	"sync"
)

// spare are buffers that have served, by the logarithm of their size. A guest's writes have few sizes as a rule, all of them powers of two.
var spare [bits.UintSize]sync.Pool

// shelf returns where buffers of a size are kept, or nil.
func shelf(size int) *sync.Pool {
	if bits.OnesCount(uint(size)) != 1 {
		return nil
	}
	return &spare[bits.TrailingZeros(uint(size))]
}

// buffer returns one with any content, and with room for a tag behind it.
func buffer(size int) []byte {
	if s := shelf(size); s != nil {
		if b, ok := s.Get().(*[]byte); ok {
			return *b
		}
	}
	return make([]byte, size, size+tag)
}

// Reuse gives back the data of a message that came, for those of a later one. Nobody may have them any more. It is optional, and saves clearing and collecting them.
func Reuse(data []byte) {
	if s := shelf(len(data)); s != nil && cap(data) == len(data)+tag {
		s.Put(&data)
	}
}
