package daemon_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/testbed/daemontest"
)

// target is a disk that is measured.
type target interface {
	Write(at int64, data []byte) error
	Read(at int64, data []byte) error
	Flush() error
}

// pattern is a way to use a disk.
type pattern struct {
	name         string
	bytes, depth int
	write, flush bool
	sequential   bool
}

var patterns = []pattern{
	unflushed,
	{"4 KiB random write, depth 32", 4 << 10, 32, true, false, false},
	{"4 KiB random read, depth 1", 4 << 10, 1, false, false, false},
	{"4 KiB random read, depth 32", 4 << 10, 32, false, false, false},
	{"1 MiB sequential write", 1 << 20, 4, true, false, true},
	{"1 MiB sequential read", 1 << 20, 4, false, false, true},
	flushed,
}

var (
	unflushed = pattern{"4 KiB random write, depth 1", 4 << 10, 1, true, false, false}
	flushed   = pattern{"4 KiB write and flush", 4 << 10, 1, true, true, false}
)

// benchSize is that of each disk. On one of more than a GiB the mirror forgets write intent, and records it again.
var benchSize = int64(number("HOLDFAST_BENCH_MIB", 256)) << 20

// result is what one measurement found. processor and switches are those of the processes that serve the disk, for each operation: a busy machine
// changes them little.
type result struct {
	rate      float64 // operations a second
	median    time.Duration
	processor time.Duration
	switches  float64
}

// middle returns the median of some results, by a value of theirs.
func middle[T cmp.Ordered](all []result, value func(*result) T) T {
	list := make([]T, len(all))
	for i := range all {
		list[i] = value(&all[i])
	}
	return median(list)
}

// median sorts a list, and returns what is in its middle.
func median[T cmp.Ordered](list []T) T {
	slices.Sort(list)
	return list[len(list)/2]
}

func rate(r *result) float64 { return r.rate }

// ratio returns the median of how a way did beside another one in each round. A shared machine changes its speed from one second to the next.
func ratio(way, other []result, value func(*result) float64) float64 {
	list := make([]float64, len(way))
	for i := range way {
		list[i] = value(&way[i]) / value(&other[i])
	}
	return median(list)
}

// used returns the processor time and context switches of processes.
func used(b *testing.B, pids []int) (processor time.Duration, switches float64) {
	for _, pid := range pids {
		tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
		require.NoError(b, err)
		for _, task := range tasks {
			var ns, n int64
			if text, err := os.ReadFile(task + "/schedstat"); err == nil {
				_, _ = fmt.Sscan(string(text), &ns)
			}
			processor += time.Duration(ns)
			text, _ := os.ReadFile(task + "/status")
			for line := range strings.Lines(string(text)) {
				if name, value, _ := strings.Cut(line, ":"); strings.HasSuffix(name, "ctxt_switches") {
					_, _ = fmt.Sscan(value, &n)
					switches += float64(n)
				}
			}
		}
	}
	return processor, switches
}

// measure uses a disk for a while.
func (p *pattern) measure(b *testing.B, t target, pids []int, d time.Duration) result {
	before, switched := used(b, pids)
	var group sync.WaitGroup
	var next atomic.Int64
	var mu sync.Mutex
	var all []time.Duration
	began := time.Now()
	for range p.depth {
		group.Go(func() {
			data, own := make([]byte, p.bytes), []time.Duration(nil)
			_, _ = rand.NewChaCha8([32]byte{}).Read(data) // not zeros, which a copy treats apart
			for time.Since(began) < d {
				at := rand.Int64N(benchSize/int64(p.bytes)) * int64(p.bytes)
				if p.sequential {
					at = next.Add(1) * int64(p.bytes) % benchSize
				}
				start, err := time.Now(), error(nil)
				if p.write {
					err = t.Write(at, data)
				} else {
					err = t.Read(at, data)
				}
				if p.flush && err == nil {
					err = t.Flush()
				}
				if err != nil {
					b.Error(err)
					return
				}
				own = append(own, time.Since(start))
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, own...)
		})
	}
	group.Wait()
	if len(all) == 0 {
		return result{}
	}
	n := float64(len(all))
	r := result{rate: n / time.Since(began).Seconds(), median: median(all)}
	after, switches := used(b, pids)
	r.processor, r.switches = time.Duration(float64(after-before)/n), (switches-switched)/n
	return r
}

// way is one of those that are compared.
type way struct {
	name string
	target
	servers []int // its processes
}

// occupy writes all of a disk. A copy does not write zeros where it has none, and would allocate its blocks while it is measured.
func occupy(b *testing.B, t target) {
	filling := bytes.Repeat([]byte{1}, 1<<20)
	for at := int64(0); at < benchSize; at += 1 << 20 {
		require.NoError(b, t.Write(at, filling))
	}
	require.NoError(b, t.Flush())
}

// protected returns the disk of a new guest of a pool.
func protected(b *testing.B, p *daemontest.Pool, name, level string) way {
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	p.A.ProtectDisk("db", level, benchSize)
	p.A.Await(func(s *v1.StatusResponse) bool {
		return len(s.Vms) == 1 && (s.Vms[0].State == v1.VM_REDUNDANT || s.Vms[0].State == v1.VM_UNPROTECTED)
	})
	c, err := nbdtest.Dial(p.A.Disk("db"))
	require.NoError(b, err)
	return way{name, c, []int{p.A.Pid(), p.B.Pid()}}
}
