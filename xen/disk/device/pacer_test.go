package device

import (
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// drive is a Medium with a Pacer. It takes some time for each write since its last flush, and for each MiB.
type drive struct {
	Pacer
	seek, perMiB time.Duration

	state         sync.Mutex
	pending       map[int64]int64 // sizes, by offset
	failure       error           // of the next flush
	longest       time.Duration
	flushes       int
	reads, writes uint64
}

func newDrive(seek, perMiB time.Duration) *drive {
	return &drive{seek: seek, perMiB: perMiB, pending: map[int64]int64{}}
}

func (d *drive) Flush() error {
	d.state.Lock()
	var work time.Duration
	for _, size := range d.pending {
		work += d.seek + d.perMiB*time.Duration(size)>>20
	}
	clear(d.pending)
	err := d.failure
	d.failure, d.longest, d.flushes = nil, max(d.longest, work), d.flushes+1
	d.state.Unlock()
	time.Sleep(work)
	return err
}

func (d *drive) Completed() (reads, writes uint64) { return d.reads, d.writes }

func (d *drive) write(at, size int64) error {
	if err := d.BeginWrite(); err != nil {
		return err
	}
	d.state.Lock()
	d.pending[at] = size
	d.state.Unlock()
	d.EndWrite(d, at, size)
	return nil
}

func (d *drive) scatter(t *testing.T, writes int64, pause time.Duration) {
	for i := range writes {
		require.NoError(t, d.write(2*i*block, block))
		time.Sleep(pause)
	}
}

func TestBacklogFollowsTheMedium(t *testing.T) {
	// Each of these could make a hard disk look fast.
	for name, before := range map[string]func(*testing.T, *drive){
		"nothing": func(*testing.T, *drive) {},
		"long writes": func(t *testing.T, d *drive) {
			for i := range int64(500) {
				require.NoError(t, d.write(i<<22, 1<<22))
			}
		},
		"the same block": func(t *testing.T, d *drive) {
			for range 100_000 {
				require.NoError(t, d.write(0, block))
			}
		},
		"commits into a controller's cache": func(t *testing.T, d *drive) {
			d.seek /= 100
			for range 100 {
				d.scatter(t, 4, 0)
				require.NoError(t, d.Sync(d))
			}
			d.seek *= 100
		},
		"a trickle that the kernel writes by itself": func(t *testing.T, d *drive) {
			seek := d.seek
			d.seek = 0
			d.scatter(t, 5000, time.Second)
			require.NoError(t, d.Sync(d))
			d.seek = seek
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDrive(5*time.Millisecond, 7*time.Millisecond)
				before(t, d)
				d.scatter(t, 10_000, 0)
				require.NoError(t, d.Sync(d))
				require.Less(t, d.longest, 3*backlogTime)
			})
		})
	}
}

func TestFastMediumIsFlushedSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes, pause = 100_000, 50 * time.Microsecond
		d, began := newDrive(10*time.Microsecond, 0), time.Now()
		d.scatter(t, writes, pause)
		require.Equal(t, writes*pause, time.Since(began), "no write should have waited")
		require.NoError(t, d.Sync(d))
		require.Less(t, d.flushes, 20)
	})
}

func TestBacklogShrinksWithTheMedium(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDrive(10*time.Microsecond, 0)
		d.scatter(t, 100_000, 0)
		require.NoError(t, d.Sync(d))
		d.seek = 5 * time.Millisecond
		d.scatter(t, 2*maxLimit.runs, 0)
		began := time.Now()
		require.NoError(t, d.Sync(d))
		require.Less(t, time.Since(began), 3*backlogTime)
	})
}

func TestFailedBackgroundFlushIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDrive(0, 0)
		d.failure = syscall.EIO
		d.scatter(t, firstLimit.runs/2, 0)
		synctest.Wait()
		require.ErrorIs(t, d.write(0, block), syscall.EIO)
		require.NoError(t, d.write(0, block))
		require.ErrorIs(t, d.Sync(d), syscall.EIO)
		require.NoError(t, d.Sync(d))
	})
}

func TestProgressNeedsCompletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDrive(time.Hour, 0)
		d.writes = 7
		require.NoError(t, d.write(0, block))
		require.Equal(t, Progress{}, d.Progress(d), "a write to the page cache is no evidence, nor is an old count")
		var flush sync.WaitGroup
		defer flush.Wait()
		flush.Go(func() { _ = d.Sync(d) })

		time.Sleep(time.Second)
		d.reads++
		require.Equal(t, Progress{Busy: true}, d.Progress(d), "reads excuse no flush")

		sampled := time.Now()
		time.Sleep(time.Second)
		d.writes++
		require.Equal(t, Progress{At: sampled, Busy: true}, d.Progress(d))
		time.Sleep(time.Second)
		require.Equal(t, Progress{At: sampled, Busy: true}, d.Progress(d))
	})
}

func TestFileSeesItsDiskComplete(t *testing.T) {
	d, err := System.Create(filepath.Join(t.TempDir(), "disk"), 1<<20)
	require.NoError(t, err)
	defer d.Close()
	if _, err := os.Stat(d.(*file).counterPath()); err != nil {
		t.Skip("the folder is on no block device:", err)
	}
	require.Zero(t, ProgressOf(d).At)
	_, err = d.WriteAt([]byte{1}, 0)
	require.NoError(t, err)
	require.NoError(t, d.Sync())
	require.NotZero(t, ProgressOf(d).At)
}
