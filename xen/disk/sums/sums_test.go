package sums

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const latency = time.Millisecond

// slowDevice is sparse, and takes latency for each read and write.
type slowDevice struct {
	mu     sync.Mutex
	pages  map[int64][]byte
	reads  int
	broken atomic.Bool
}

func newSlowDevice() *slowDevice { return &slowDevice{pages: map[int64][]byte{}} }

func (d *slowDevice) access(b []byte, do func()) (int, error) {
	time.Sleep(latency)
	if d.broken.Load() {
		return 0, syscall.EIO
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
	return len(b), nil
}

func (d *slowDevice) ReadAt(b []byte, at int64) (int, error) {
	return d.access(b, func() {
		d.reads++
		clear(b[copy(b, d.pages[at]):])
	})
}

func (d *slowDevice) WriteAt(b []byte, at int64) (int, error) {
	return d.access(b, func() { d.pages[at] = append([]byte(nil), b...) })
}

func (*slowDevice) Sync() error  { return nil }
func (*slowDevice) Size() int64  { return Bytes(4 << 40) }
func (*slowDevice) Close() error { return nil }

// together runs do in 32 goroutines, and returns how long that took.
func together(do func(i int64)) time.Duration {
	began := time.Now()
	var group sync.WaitGroup
	for i := range int64(32) {
		group.Go(func() { do(i) })
	}
	group.Wait()
	return time.Since(began)
}

// fill makes the cache full of changed pages. The first sum of each is 1.
func fill(t *testing.T, s *Sums) {
	whole := make([]Sum, pageSums)
	whole[0] = 1
	for number := range int64(most) {
		require.NoError(t, s.Write(number*pageSums, whole))
	}
}

func TestMissesOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowDevice()
		s := New(d)
		read := func(number int64) { assert.NoError(t, s.Read(number*pageSums, make([]Sum, 1))) }
		require.Equal(t, latency, together(read))
		require.Equal(t, latency, together(func(int64) { read(99) }))
		fill(t, s)
		require.Equal(t, 33, d.reads, "a page is read once, and not at all if it is replaced")
		require.Equal(t, 2*latency, together(func(i int64) { read(most + i) }), "each writes a page, and reads one")
		require.Len(t, s.pages, most)

		go func() { assert.NoError(t, s.Sync()) }()
		synctest.Wait()
		require.Zero(t, together(func(int64) { read(most + 31) }), "a flush holds only the page that it writes")
		time.Sleep(most * latency)
	})
}

func TestEvictionLosesNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowDevice()
		s := New(d)
		fill(t, s)
		var want [32][2 * most]Sum // each goroutine has a block of its own in each page
		together(func(i int64) {
			random := rand.New(rand.NewPCG(uint64(i), 0))
			for range 300 {
				number, got := random.Int64N(2*most), make([]Sum, 1)
				assert.NoError(t, s.Read(number*pageSums+1+i, got))
				assert.Equal(t, want[i][number], got[0])
				want[i][number]++
				assert.NoError(t, s.Write(number*pageSums+1+i, want[i][number:][:1]))
			}
		})
		require.LessOrEqual(t, len(s.pages), most)
		require.NoError(t, s.Sync())
		s = New(d)
		for number := range int64(2 * most) {
			var got, expected [32]Sum
			require.NoError(t, s.Read(number*pageSums+1, got[:]))
			for i := range want {
				expected[i] = want[i][number]
			}
			require.Equal(t, expected, got, "page %d", number)
		}
	})
}

func TestFailingDeviceLosesNoChangedPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowDevice()
		s := New(d)
		fill(t, s)
		d.broken.Store(true)
		together(func(i int64) { assert.ErrorIs(t, s.Read((most+i)*pageSums, make([]Sum, 1)), syscall.EIO) })
		require.Len(t, s.pages, most)
		d.broken.Store(false)
		require.NoError(t, s.Sync())
		require.Len(t, d.pages, most)
	})
}

// forgetfulDevice reports a failed write to the first flush only, as Linux does.
type forgetfulDevice struct {
	*slowDevice
	reported atomic.Bool
}

func (d *forgetfulDevice) Sync() error {
	if time.Sleep(latency); d.reported.Swap(true) {
		return nil
	}
	return syscall.EIO
}

func TestFailedFlushFailsConcurrentOnesToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(&forgetfulDevice{slowDevice: newSlowDevice()})
		together(func(int64) { assert.Error(t, s.Sync()) })
	})
}
