package daemon_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon/daemontest"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/device/devicetest"
	"holdfast/xen/disk/nbd/nbdtest"
)

// target is a disk that is measured.
type target interface {
	Write(at int64, data []byte) error
	Read(at int64, data []byte) error
	Flush() error
}

// raw is a file without anybody between.
type raw struct{ device.Device }

func (f raw) Write(at int64, data []byte) error {
	_, err := f.WriteAt(data, at)
	return err
}

func (f raw) Read(at int64, data []byte) error {
	_, err := f.ReadAt(data, at)
	return err
}

func (f raw) Flush() error { return f.Sync() }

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

func rate(r *result) float64    { return r.rate }
func latency(r *result) float64 { return float64(r.median) }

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

func rawFile(b *testing.B, devices device.Opener) way {
	d, err := devices.Create(filepath.Join(b.TempDir(), "raw"), benchSize)
	require.NoError(b, err)
	b.Cleanup(func() { _ = d.Close() })
	return way{name: "raw file", target: raw{d}}
}

func qemuNBD(b *testing.B, program string) way {
	folder := b.TempDir()
	socket, file := filepath.Join(folder, "socket"), filepath.Join(folder, "raw")
	require.NoError(b, errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, benchSize)))
	command := exec.Command(program, "-k", socket, "-f", "raw", "-t", "-e", "4", file)
	require.NoError(b, command.Start())
	b.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})
	w := way{name: "qemu-nbd", servers: []int{command.Process.Pid}}
	require.Eventually(b, func() bool {
		var err error
		w.target, err = nbdtest.Dial(socket)
		return err == nil
	}, 10*time.Second, 10*time.Millisecond)
	return w
}

// guestDisk returns one at a level. The disks of its own host and of the other one take so much longer for a flush.
func guestDisk(b *testing.B, name, level string, own, other time.Duration) way {
	p := daemontest.StartServers(b)
	for m, lag := range map[*daemontest.Member]time.Duration{p.A: own, p.B: other} {
		if m.Lag = lag; lag > 0 {
			m.Stop()
			m.Start()
		}
	}
	return protected(b, p, name, level)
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

// remoteDisk returns a guest's disk that only the other host stores: the copy on its own host has failed.
func remoteDisk(b *testing.B, name string) way {
	p := daemontest.StartServers(b)
	p.A.Frail = true
	p.A.Stop()
	p.A.Start()
	w := protected(b, p, name, "ha")
	p.A.Fault("write data")
	p.A.Await(func(s *v1.StatusResponse) bool {
		require.NoError(b, w.Write(0, bytes.Repeat([]byte{1}, 4096))) // until one has met the fault
		return s.Vms[0].State == v1.VM_ONE_COPY && s.Vms[0].RunsOn == "a"
	})
	return w
}

// BenchmarkDisk compares ways to a disk side by side: qemu-nbd, and a guest's disk with one copy and with two, all on this machine.
// "make disk-bench" runs it.
func BenchmarkDisk(b *testing.B) {
	var ways []way
	if path, err := exec.LookPath("qemu-nbd"); err == nil {
		ways = append(ways, qemuNBD(b, path))
	}
	ways = append(ways, guestDisk(b, "one copy", "none", 0, 0), guestDisk(b, "two copies", "ha", 0, 0))
	for _, w := range ways {
		occupy(b, w)
	}
	for _, p := range patterns {
		b.Run(p.name, func(b *testing.B) {
			for b.Loop() {
				found := p.compare(b, ways)
				if peer, there := found["qemu-nbd"]; there {
					b.ReportMetric(ratio(found["one copy"], peer, rate), "one/qemu-nbd")
				}
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkDiskBesideRemoteCopy compares a mirrored write with one to the other host's copy alone. No synchronous mirror can be faster than that.
func BenchmarkDiskBesideRemoteCopy(b *testing.B) {
	ways := []way{remoteDisk(b, "there"), guestDisk(b, "both", "ha", 0, 0)}
	for _, w := range ways {
		occupy(b, w)
	}
	for _, p := range []pattern{unflushed, flushed} {
		b.Run(p.name, func(b *testing.B) {
			for b.Loop() {
				found := p.compare(b, ways)
				b.ReportMetric(ratio(found["both"], found["there"], latency), "latency-both/there")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkDiskOnSlowerStores shows whether a mirrored write waits for both stores at the same time. This machine's own disk is too fast to tell, so each
// flush takes 1 ms more on one store and 2 ms on the other.
func BenchmarkDiskOnSlowerStores(b *testing.B) {
	const fast, slow = time.Millisecond, 2 * time.Millisecond
	ways := []way{rawFile(b, devicetest.Lagging(slow)), guestDisk(b, "slow here", "ha", slow, fast), guestDisk(b, "slow there", "ha", fast, slow)}
	for _, w := range ways {
		occupy(b, w)
	}
	for b.Loop() {
		found := flushed.compare(b, ways)
		b.ReportMetric(ratio(found["slow here"], found["raw file"], latency), "latency-here/raw")
		b.ReportMetric(ratio(found["slow there"], found["raw file"], latency), "latency-there/raw")
	}
	b.ReportMetric(0, "ns/op")
}

// compare returns what each round found by the way's name, and prints the medians. Ways take turns, so that a busy machine hits all alike.
func (p *pattern) compare(b *testing.B, ways []way) map[string][]result {
	const rounds = 19
	each := time.Duration(number("HOLDFAST_BENCH_MS", 200)) * time.Millisecond
	found := make([][]result, len(ways))
	for range rounds {
		for i, w := range ways {
			found[i] = append(found[i], p.measure(b, w, w.servers, each))
			require.NoError(b, w.Flush()) // else the next one shares the machine's disk with what this one has written
		}
	}
	named := map[string][]result{}
	fmt.Println(p.name)
	for i, w := range ways {
		r := result{
			rate:      middle(found[i], rate),
			median:    middle(found[i], func(r *result) time.Duration { return r.median }),
			processor: middle(found[i], func(r *result) time.Duration { return r.processor }),
			switches:  middle(found[i], func(r *result) float64 { return r.switches }),
		}
		named[w.name] = found[i]
		fmt.Printf("  %-10s %7.0f/s  median %8v", w.name, r.rate, r.median.Round(time.Microsecond))
		if w.servers != nil {
			fmt.Printf("  processor %8v  switches %4.1f", r.processor.Round(time.Microsecond), r.switches)
		}
		fmt.Println()
	}
	return named
}
