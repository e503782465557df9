package buffer

import (
	"bytes"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// TestShelves: each shelf has one capacity, which wastes little. The daemon bounds its memory by lengths.
func TestShelves(t *testing.T) {
	seen := map[*sync.Pool]int{}
	for size := 1; size < 128<<20; size += 1 + size/100 {
		s, capacity := shelf(size)
		require.GreaterOrEqual(t, capacity, size)
		require.LessOrEqual(t, capacity, size+size/8)
		if known, ok := seen[s]; ok {
			require.Equal(t, known, capacity)
		}
		seen[s] = capacity
		back, _ := shelf(capacity)
		require.Same(t, s, back)
	}
}

// TestHeldBufferStays: nobody gets a buffer of which a holder is left.
func TestHeldBufferStays(t *testing.T) {
	type holder struct {
		lease     *Lease
		has, want []byte
	}
	rapid.Check(t, func(t *rapid.T) {
		var holders []holder
		size := rapid.IntRange(0, 40)
		lease := func(b []byte) {
			copy(b, rapid.SliceOfN(rapid.Byte(), len(b), len(b)).Draw(t, "content"))
			holders = append(holders, holder{NewLease(b), b, bytes.Clone(b)})
		}
		some := func(do func(i int)) func(*rapid.T) {
			return func(t *rapid.T) {
				if len(holders) > 0 {
					do(rapid.IntRange(0, len(holders)-1).Draw(t, "holder"))
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"get":     func(t *rapid.T) { lease(Get(size.Draw(t, "size"))) },
			"foreign": func(t *rapid.T) { lease(make([]byte, size.Draw(t, "size"))) },
			"hold": some(func(i int) {
				holders[i].lease.Hold()
				holders = append(holders, holders[i])
			}),
			"release": some(func(i int) {
				holders[i].lease.Release()
				holders = append(holders[:i], holders[i+1:]...)
			}),
			"": func(t *rapid.T) {
				for _, h := range holders {
					require.Equal(t, h.want, h.has)
				}
			},
		})
	})
}

func TestBufferServesAgain(t *testing.T) {
	const rounds = 200
	different := map[*byte]bool{}
	for range rounds {
		b := Get(44 << 10) // the most that Xen's ring takes in one plain request
		different[&b[0]] = true
		NewLease(b).Release()
	}
	require.Less(t, len(different), rounds/2, "under the race detector a quarter is dropped")
}

func TestLeaseThatHasEnded(t *testing.T) {
	for _, use := range []func(*Lease){(*Lease).Hold, (*Lease).Release} {
		l := NewLease(Get(1))
		l.Release()
		require.Panics(t, func() { use(l) })
	}
}
