package disk

import (
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

const (
	largeSize    = 4 << 40
	largeExtent  = 8 << 20
	largeLatency = time.Millisecond
	largeReaders = 32
)

// blankDevice stays zeros, and takes largeLatency for each read and write.
type blankDevice int64

func (blankDevice) ReadAt(b []byte, _ int64) (int, error) {
	time.Sleep(largeLatency)
	clear(b)
	return len(b), nil
}

func (blankDevice) WriteAt(b []byte, _ int64) (int, error) {
	time.Sleep(largeLatency)
	return len(b), nil
}

func (blankDevice) Sync() error   { return nil }
func (d blankDevice) Size() int64 { return int64(d) }
func (blankDevice) Close() error  { return nil }

// blankDevices has data and checksums on such devices, and the write-intent log in a file.
type blankDevices struct{ device.Opener }

func (d blankDevices) Create(path string, size int64) (device.Device, error) {
	if filepath.Base(path) == intentLogFile {
		return d.Opener.Create(path, size)
	}
	return blankDevice(size), nil
}

// openLarge opens a copy of 4 TiB. A new one has all extents in its write intent, and one that is in sync has none.
func openLarge(t testing.TB, inSync bool) *Copy {
	head := intentlog.Head{Name: "db", VM: 1, Size: largeSize, Extents: largeSize / largeExtent, ExtentSectors: largeExtent / Sector}
	place := Place{
		Folder: t.TempDir(), Devices: blankDevices{device.System},
		Disks: []Disk{{File: "data", Size: largeSize}}, Parts: []layout.Part{{Size: largeSize, Room: largeSize}},
	}
	if inSync {
		d, err := place.beside(intentLogFile, head.Bytes())
		require.NoError(t, err)
		m, err := intentlog.Grow(d, head, intentlog.State{})
		require.NoError(t, err)
		require.NoError(t, m.Close())
	}
	c, err := Open(place, head)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Abandon()) })
	return c
}

// readAtRandom reads n blocks of a large copy with largeReaders goroutines.
func readAtRandom(t testing.TB, c *Copy, n int64) {
	var group sync.WaitGroup
	var begun atomic.Int64
	for range largeReaders {
		group.Go(func() {
			for b := make([]byte, sums.Block); begun.Add(1) <= n; {
				assert.NoError(t, c.Read(rand.Uint64N(largeSize/sums.Block)*sums.Block/Sector, b))
			}
		})
	}
	group.Wait()
}

var largeCopies = map[string]bool{"new": false, "in sync": true}

func TestReadsOfALargeCopyOverlap(t *testing.T) {
	for name, inSync := range largeCopies {
		synctest.Test(t, func(t *testing.T) {
			const each = 80 // enough to fill the cache of checksums
			c, began := openLarge(t, inSync), time.Now()
			readAtRandom(t, c, each*largeReaders)
			require.LessOrEqual(t, time.Since(began), 4*each*largeLatency, name)
		})
	}
}

// BenchmarkLargeDisk reads all over a disk whose checksums are far larger than their cache. It reports the heap that the copy keeps.
func BenchmarkLargeDisk(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for name, inSync := range largeCopies {
		b.Run(name, func(b *testing.B) {
			const reads = 4096
			before, began := heap(), time.Now()
			c := openLarge(b, inSync)
			opening := time.Since(began)
			for b.Loop() {
				readAtRandom(b, c, reads)
			}
			b.ReportMetric(float64(b.N)*reads/b.Elapsed().Seconds(), "reads/s")
			b.ReportMetric(opening.Seconds()*1000, "open-ms")
			b.ReportMetric(heap()-before, "heap-MiB")
			b.ReportMetric(0, "ns/op")
		})
	}
}
