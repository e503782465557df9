package daemon_test

import (
	"bytes"
	"cmp"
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
	"holdfast/xen/disk/nbd/nbdtest"
)

// target is a disk that is measured.
type target interface {
	Write(at int64, data []byte) error
	Read(at int64, data []byte) error
	Flush() error
}

// raw is a file without anybody between.
type raw struct{ *os.File }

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
	{"4 KiB random write, depth 1", 4 << 10, 1, true, false, false},
	{"4 KiB random write, depth 32", 4 << 10, 32, true, false, false},
	{"4 KiB random read, depth 1", 4 << 10, 1, false, false, false},
	{"4 KiB random read, depth 32", 4 << 10, 32, false, false, false},
	{"1 MiB sequential write", 1 << 20, 4, true, false, true},
	{"1 MiB sequential read", 1 << 20, 4, false, false, true},
	{"4 KiB write and flush", 4 << 10, 1, true, true, false},
}

const benchSize = 256 << 20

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
	slices.Sort(list)
	return list[len(list)/2]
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
			data[0] = 1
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
	slices.Sort(all)
	if len(all) == 0 {
		return result{}
	}
	n := float64(len(all))
	r := result{rate: n / time.Since(began).Seconds(), median: all[len(all)/2]}
	after, switches := used(b, pids)
	r.processor, r.switches = time.Duration(float64(after-before)/n), (switches-switched)/n
	return r
}

// BenchmarkDisk compares ways to a disk side by side: the raw file, qemu-nbd, and a guest's disk with one copy and with two, all on this machine.
// Rounds take turns, so that a busy machine hits all alike. "make disk-bench" runs it.
func BenchmarkDisk(b *testing.B) {
	folder := b.TempDir()
	filling := bytes.Repeat([]byte{1}, 1<<20) // a copy does not write zeros where it has none, and would allocate its blocks while it is measured
	filled := func(name string) string {
		path := filepath.Join(folder, name)
		f, err := os.Create(path)
		require.NoError(b, err)
		for range benchSize >> 20 {
			_, err = f.Write(filling)
			require.NoError(b, err)
		}
		require.NoError(b, f.Close())
		return path
	}
	names, targets := []string{"raw file"}, []target{}
	f, err := os.OpenFile(filled("raw"), os.O_RDWR, 0)
	require.NoError(b, err)
	targets = append(targets, raw{f})
	servers := [][]int{nil}
	if path, err := exec.LookPath("qemu-nbd"); err == nil {
		socket := filepath.Join(folder, "qemu.sock")
		command := exec.Command(path, "-k", socket, "-f", "raw", "-t", "-e", "4", filled("qemu"))
		require.NoError(b, command.Start())
		defer func() {
			_ = command.Process.Kill()
			_ = command.Wait()
		}()
		require.Eventually(b, func() bool {
			c, err := nbdtest.Dial(socket)
			if err == nil {
				targets = append(targets, c)
			}
			return err == nil
		}, 10*time.Second, 10*time.Millisecond)
		names, servers = append(names, "qemu-nbd"), append(servers, []int{command.Process.Pid})
	}
	for _, copies := range []string{"one copy", "two copies"} {
		p := daemontest.StartServers(b)
		p.A.ProtectDisk("db", map[string]string{"one copy": "none", "two copies": "ha"}[copies], benchSize)
		p.A.Await(func(s *v1.StatusResponse) bool {
			return len(s.Vms) == 1 && (s.Vms[0].State == v1.VM_REDUNDANT || s.Vms[0].State == v1.VM_UNPROTECTED)
		})
		c, err := nbdtest.Dial(p.A.Disk("db"))
		require.NoError(b, err)
		for at := int64(0); at < benchSize; at += 1 << 20 {
			require.NoError(b, c.Write(at, filling))
		}
		require.NoError(b, c.Flush())
		targets, names, servers = append(targets, c), append(names, copies), append(servers, []int{p.A.Pid(), p.B.Pid()})
	}
	for i := range patterns {
		b.Run(patterns[i].name, func(b *testing.B) {
			for b.Loop() {
				patterns[i].compare(b, names, targets, servers)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// compare measures all targets by turns, and prints the medians. The last ones are one copy and two.
func (p *pattern) compare(b *testing.B, names []string, targets []target, servers [][]int) {
	const rounds = 5
	each := time.Duration(number("HOLDFAST_BENCH_MS", 600)) * time.Millisecond
	found := make([][]result, len(targets))
	for range rounds {
		for j, t := range targets {
			found[j] = append(found[j], p.measure(b, t, servers[j], each))
			require.NoError(b, t.Flush()) // else the next one shares the machine's disk with what this one has written
		}
	}
	rates, latencies := map[string]float64{}, map[string]time.Duration{}
	fmt.Println(p.name)
	for j, name := range names {
		rates[name] = middle(found[j], func(r *result) float64 { return r.rate })
		latencies[name] = middle(found[j], func(r *result) time.Duration { return r.median })
		fmt.Printf("  %-10s %7.0f/s  median %8v", name, rates[name], latencies[name].Round(time.Microsecond))
		if servers[j] != nil {
			fmt.Printf("  processor %8v  switches %4.1f", middle(found[j], func(r *result) time.Duration { return r.processor }).Round(time.Microsecond),
				middle(found[j], func(r *result) float64 { return r.switches }))
		}
		fmt.Println()
	}
	if peer := rates["qemu-nbd"]; peer > 0 {
		b.ReportMetric(rates["one copy"]/peer, "one/qemu-nbd")
	}
	b.ReportMetric(rates["two copies"]/rates["one copy"], "two/one")
	if p.depth == 1 {
		b.ReportMetric(float64(latencies["two copies"])/float64(latencies["one copy"]), "latency-two/one")
	}
}
