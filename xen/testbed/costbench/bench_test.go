package costbench

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/testbed/daemontest"
)

var (
	flushDelay = flag.Duration("flush-delay", 0, "added to every sync of the daemons' disks")
	linkDelay  = flag.Duration("link-delay", 0, "added to every message between the hosts")
	coldGiB    = flag.Int64("cold-gib", 32, "size of the cold disk, for which the folder of temporary files needs room")
	processors = flag.String("processors", "", "GOMAXPROCS of the daemons")
)

func TestMain(m *testing.M) {
	daemontest.MainWith(func(cfg *daemon.Config) {
		addSensors(cfg)
		addSizeSettings(cfg)
		cfg.KernelAnswers = os.Getenv(kernelAnswersVariable) != ""
		cfg.Hooks.ExtentBytes = int64(firstNumber(os.Getenv(extentVariable)))
	})
	os.Exit(m.Run())
}

// BenchmarkCost prints the cost of one operation on the primary and on the secondary.
func BenchmarkCost(b *testing.B) {
	b.Setenv("GOMAXPROCS", cmp.Or(*processors, os.Getenv("GOMAXPROCS")))
	b.Run("network", measureNetwork)
	b.Run("tickets", measureTickets)
	b.Run("sensors", measureSensors)
	b.Run("warm", func(b *testing.B) { measureDisk(b, 64*mib, true) })
	b.Run("cold", func(b *testing.B) { measureDisk(b, *coldGiB<<30, false) })
	b.Run("site", measureSite)
	b.Run("size", measureSize)
	b.Run("incremental", measureIncremental)
	b.Run("memory", measureMemory)
}

func measureNetwork(b *testing.B) {
	p, hosts := startPool(b, mib)
	printHeader()
	b.Run("idle-second", func(b *testing.B) {
		measure(b, "ha", hosts, 5, 1, func() error { time.Sleep(time.Second); return nil })
	})
	b.Run("reply", func(b *testing.B) {
		// The guest and its client live in the primary's process, so the first row is what they cost.
		p.A.Protect("plain", "none")
		measure(b, "none", hosts, 2000, 1, func() error { p.A.AskGuest("plain"); return nil })
		ask := func() error { p.A.AskGuest("db"); return nil }
		measure(b, "barriers", hosts, 2000, 1, ask)
		enableLease(b, p)
		measure(b, "lease", hosts, 2000, 1, ask)
	})
}

func measureTickets(b *testing.B) {
	useKernelAnswers(b)
	p, hosts := startPool(b, mib)
	awaitKernelAnswers(b, p.A, p.B)
	printHeader()
	measure(b, "reply", hosts, 2000, 1, func() error { p.A.AskGuest("db"); return nil })
}

func enableLease(b *testing.B, p *daemontest.Pool) {
	order := &v1.DoRequest{Order: &v1.DoRequest_Settings{Settings: &v1.PoolSettings{Values: map[string]string{"output-lease": "on"}}}}
	_, err := daemontest.Client(p.A.Socket).Do(b.Context(), connect.NewRequest(order))
	require.NoError(b, err)
	require.Eventually(b, func() bool {
		before := p.A.Counts().Requests
		p.A.AskGuest("db")
		return p.A.Counts().Requests == before
	}, time.Minute, 100*time.Millisecond)
}

// measureDisk runs every pattern on a mirrored disk, and on qemu-nbd if that is installed. A warm disk is written in full first.
func measureDisk(b *testing.B, size int64, warm bool) {
	type subject struct {
		name    string
		servers []*server
		disk    *disk
	}
	p, hosts := startPool(b, size)
	subjects := []subject{{"ha", hosts, dial(b, p.A.Disk("db"), size)}}
	if qemu, socket := startQEMU(b, size); qemu != nil {
		subjects = append(subjects, subject{"qemu-nbd", []*server{qemu}, dial(b, socket, size)})
	}
	for _, s := range subjects {
		for warm && s.disk.next.Load() < size {
			require.NoError(b, s.disk.writeNext())
		}
		require.NoError(b, s.disk.Flush())
	}
	printHeader()
	for _, k := range patterns {
		b.Run(k.name, func(b *testing.B) {
			for _, s := range subjects {
				measure(b, s.name, s.servers, k.operations, k.depth, func() error { return k.do(s.disk) })
				require.NoError(b, s.disk.Flush())
			}
		})
	}
}

func startPool(b *testing.B, size int64) (*daemontest.Pool, []*server) {
	p := daemontest.StartServers(b)
	for _, m := range []*daemontest.Member{p.A, p.B} {
		if m.Lag, m.LinkDelay = *flushDelay, *linkDelay; m.Lag+m.LinkDelay > 0 {
			m.Stop()
			m.Start()
			m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		}
	}
	p.A.ProtectDisk("db", "ha", size)
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT })
	return p, []*server{watch(b, p.A.Pid(), p.A), watch(b, p.B.Pid(), p.B)}
}

func startQEMU(b *testing.B, size int64) (qemu *server, socket string) {
	folder := b.TempDir()
	socket, file := filepath.Join(folder, "socket"), filepath.Join(folder, "raw")
	require.NoError(b, errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, size)))
	command := exec.CommandContext(b.Context(), "qemu-nbd", "--socket", socket, "--format", "raw", "--persistent", file)
	if err := command.Start(); err != nil {
		b.Log("no comparison:", err)
		return nil, ""
	}
	b.Cleanup(func() { _ = command.Wait() })
	return watch(b, command.Process.Pid, nil), socket
}

func dial(b *testing.B, socket string, size int64) *disk {
	d := &disk{size: size}
	require.Eventually(b, func() bool {
		var err error
		d.Client, err = nbdtest.Dial(socket)
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	require.NoError(b, d.Flush()) // until a guest has flushed, each of its writes is made durable
	return d
}

func printHeader() { printRow("", "median", counterNames[:]) }

func printRow(name, latency string, cells []string) {
	fmt.Printf("| %-36s %9s", name, latency)
	for _, cell := range cells {
		fmt.Printf(" %15s", cell)
	}
	fmt.Println()
}

// measure repeats an operation, and prints what each has cost.
func measure(b *testing.B, name string, servers []*server, operations, depth int, do func() error) {
	var before []counters
	for _, s := range servers {
		before = append(before, s.read(b))
	}
	latencies := make([]time.Duration, operations)
	var workers errgroup.Group
	for own := range slices.Chunk(latencies, operations/depth) {
		workers.Go(func() (err error) {
			for i := 0; i < len(own) && err == nil; i++ {
				began := time.Now()
				err = do()
				own[i] = time.Since(began)
			}
			return err
		})
	}
	require.NoError(b, workers.Wait())
	cells := make([]string, numCounters)
	for i, s := range servers {
		for kind, after := range s.read(b) {
			cells[kind] = strings.TrimPrefix(cells[kind]+" + "+format((after-before[i][kind])/float64(operations)), " + ")
		}
	}
	slices.Sort(latencies)
	_, row, _ := strings.Cut(b.Name(), "/")
	printRow(row+", "+name, latencies[operations/2].Round(time.Microsecond).String(), cells)
	b.ReportMetric(0, "ns/op")
}

func format(count float64) string {
	switch {
	case math.IsNaN(count):
		return "-"
	case count >= 100 || count == 0:
		return fmt.Sprintf("%.0f", count)
	case count >= 1:
		return fmt.Sprintf("%.1f", count)
	}
	return fmt.Sprintf("%.3f", count)
}
