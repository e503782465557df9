package sums

import (
	"io/fs"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const sharedPages = 64

func readPages(t *testing.T, s *Sums, first, n int64) {
	for number := first; number < first+n; number++ {
		require.NoError(t, s.Read(number*pageSums, make([]Sum, 1)))
	}
}

func changePages(t *testing.T, s *Sums, first, n int64) {
	for number := first; number < first+n; number++ {
		require.NoError(t, s.Write(number*pageSums, []Sum{7}))
	}
}

func TestIdleTablesGiveTheirPagesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := NewCache(sharedPages*pageSize), newSlowDevice()
		warm := c.Open(d)
		for range 20 {
			idle := c.Open(newSlowDevice())
			for number := range int64(sharedPages) {
				readPages(t, idle, number, 1)
				readPages(t, warm, 0, 8)
			}
			require.EqualValues(t, sharedPages*pageSize, c.Used())
		}
		require.Equal(t, 8, d.reads, "the pages that are in use stay")
	})
}

func TestBrokenTableAffectsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := NewCache(sharedPages*pageSize), newSlowDevice()
		broken, healthy := c.Open(d), c.Open(newSlowDevice())
		changePages(t, broken, 0, sharedPages)
		d.broken.Store(true)
		changePages(t, healthy, 0, 10)
		require.EqualValues(t, (sharedPages+1)*pageSize, c.Used())

		d.broken.Store(false)
		require.NoError(t, broken.Sync())
		require.Len(t, d.pages, sharedPages, "its changes were kept")
		changePages(t, healthy, 10, 10)
		require.EqualValues(t, sharedPages*pageSize, c.Used())
		require.True(t, healthy.Cached(10*pageSums, 20*pageSums-1))
	})
}

func TestWriterLeavesHalfOfTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCache(sharedPages * pageSize)
		reader, writer := c.Open(newSlowDevice()), c.Open(newSlowDevice())
		readPages(t, reader, 0, sharedPages)
		changePages(t, writer, 0, 10*sharedPages)
		require.Len(t, reader.pages, sharedPages/2-1)
	})
}

func TestClosedTableLeavesTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCache(sharedPages * pageSize)
		s := c.Open(newSlowDevice())
		changePages(t, s, 0, 4)
		go func() { assert.NoError(t, s.Write(9*pageSums, []Sum{7})) }()
		synctest.Wait()
		require.NoError(t, s.Close())
		require.ErrorIs(t, s.Sync(), fs.ErrClosed, "its changes are lost")
		require.ErrorIs(t, s.Read(0, make([]Sum, 1)), fs.ErrClosed)
		synctest.Sleep(latency)
		require.Zero(t, c.Used())
		require.Zero(t, c.writers)
	})
}

func TestSharedCacheLosesNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCache(sharedPages * pageSize)
		tables := []*Sums{c.Open(newSlowDevice()), c.Open(newSlowDevice()), c.Open(newSlowDevice())}
		together(func(i int64) {
			var want [sharedPages]Sum // each goroutine has a block of its own in each page
			s, random := tables[i%3], rand.New(rand.NewPCG(uint64(i), 0))
			for range 300 {
				number, got := random.Int64N(sharedPages), make([]Sum, 1)
				assert.NoError(t, s.Read(number*pageSums+i, got))
				assert.Equal(t, want[number], got[0])
				switch random.IntN(40) {
				case 0:
					assert.NoError(t, s.Sync())
				case 1, 2, 3, 4, 5, 6, 7, 8:
					want[number]++
					assert.NoError(t, s.Write(number*pageSums+i, want[number:][:1]))
				}
				assert.LessOrEqual(t, c.Used(), int64(sharedPages+2*32)*pageSize)
			}
		})
	})
}
