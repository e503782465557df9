package costbench

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
	"holdfast/xen/disk/device"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/tools"
)

var (
	largeGiB  = flag.Int64("large-gib", 2048, "size of the disk that the rows size compare with one of 20 GiB")
	sizeScrub = flag.Bool("scrub", true, "include the scrub in the rows size, which takes longest")
)

const (
	gib                 = 1 << 30
	smallDisk, dataSize = 20 * gib, gib

	// These tell the daemons' processes their folder for backups, and how long a round of the scrub takes.
	backupsVariable = "HOLDFAST_BENCH_BACKUPS"
	scrubVariable   = "HOLDFAST_BENCH_SCRUB"
	// bootVariable names their machine's boot, without which they keep no rings of recent checksums.
	bootVariable = "HOLDFAST_BENCH_BOOT"
	// slowScrub is a round of ten years, which keeps the scrub's reads out of the other rows.
	slowScrub = "87600h"
)

func addSizeSettings(cfg *daemon.Config) {
	if folder := os.Getenv(backupsVariable); folder != "" {
		cfg.Backups = member.Destinations{"nas": {Folder: folder}}
		cfg.BackupRoots = []string{folder}
	}
	cfg.Boot = cmp.Or(os.Getenv(bootVariable), cfg.Boot)
	round, _ := time.ParseDuration(os.Getenv(scrubVariable)) // empty: the default
	cfg.Engine.Mirror.Compare = cmp.Or(round, cfg.Engine.Mirror.Compare)
}

// procValue returns a number from a file about a member's process.
func procValue(b *testing.B, m *daemontest.Member, file, key string) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", m.Pid(), file))
	require.NoError(b, err)
	_, value, _ := strings.Cut(string(text), key+":")
	return firstNumber(value)
}

// commandCost is what both hosts have spent on a command. bytes are those that they have read and written, of files and sockets.
type commandCost struct {
	name         string
	bytes        float64
	elapsed, cpu time.Duration
}

func (c commandCost) cells() []string {
	return []string{fmt.Sprintf("%.1f", c.bytes/mib), fmt.Sprintf("%.1f", c.cpu.Seconds()), fmt.Sprintf("%.1f", c.elapsed.Seconds())}
}

// measureSize runs each command on the same data in a small and in a large disk. It fails if one takes over twice the I/O on the latter.
func measureSize(b *testing.B) {
	printRow("", "disk", []string{"MiB", "CPU seconds", "seconds"})
	var small, large []commandCost
	b.Run("small", func(b *testing.B) { small = measureCommands(b, smallDisk) })
	b.Run("large", func(b *testing.B) { large = measureCommands(b, *largeGiB*gib) })
	for i := range min(len(small), len(large)) {
		printRow("size/"+small[i].name+", large to small", fmt.Sprintf("%.2f", large[i].bytes/small[i].bytes), nil)
		assert.LessOrEqual(b, large[i].bytes, 2*small[i].bytes, small[i].name)
	}
}

// sizedPool has the VM db at level ha. Both hosts share one XFS on a loop device.
type sizedPool struct {
	*testing.B
	*daemontest.Pool
	size  int64
	costs []commandCost
}

func measureCommands(b *testing.B, size int64) []commandCost {
	b.Setenv("TMPDIR", tools.XFS(b, 7*size+64*gib))
	backups := b.TempDir()
	b.Setenv(backupsVariable, backups)
	b.Setenv(scrubVariable, slowScrub)
	b.Setenv(extentVariable, fmt.Sprint(*extentMiB*mib))
	p := &sizedPool{B: b, Pool: daemontest.StartServers(b), size: size}
	p.writeImage()

	p.measure("create", func() {
		p.A.Protect("db", "ha")
		p.await(0)
	})
	if *sizeScrub {
		p.measureScrub()
	}
	p.measure("snapshot", func() {
		p.do(&v1.DoRequest{Order: &v1.DoRequest_TakeSnapshot{TakeSnapshot: &v1.TakeSnapshot{Vm: "db", Name: "first"}}})
		p.await(1)
	})
	p.measure("backup", func() {
		p.do(&v1.DoRequest{Order: &v1.DoRequest_StoreBackup{StoreBackup: &v1.StoreBackup{Vm: "db", Destination: "nas"}}})
	})
	p.measure("clone", func() {
		p.do(&v1.DoRequest{Order: &v1.DoRequest_CloneVm{CloneVm: &v1.CloneVM{Vm: "db", As: &v1.NewVM{Name: "clone"}}}})
		p.awaitVM("clone", func(vm *v1.VM) bool { return vm.State == v1.VM_UNPROTECTED })
	})
	p.measure("revert", func() {
		p.do(&v1.DoRequest{Order: &v1.DoRequest_RevertSnapshot{RevertSnapshot: &v1.RevertSnapshot{Vm: "db", Snapshot: "first"}}})
		p.await(2)
	})
	p.measure("restore", func() {
		files, err := filepath.Glob(filepath.Join(backups, "*.tar"))
		require.NoError(b, err)
		require.Len(b, files, 1)
		restore := &v1.RestoreBackup{Destination: "nas", Backup: filepath.Base(files[0]), Vm: "db", DiscardPresent: true}
		p.do(&v1.DoRequest{Order: &v1.DoRequest_RestoreBackup{RestoreBackup: restore}})
		p.await(2)
	})
	p.requireData(p.A.Image("db"))
	p.requireData(filepath.Join(p.Pool.B.Copies("db"), "data"))
	b.ReportMetric(0, "ns/op")
	return p.costs
}

// positions returns where each MiB of the data is. They form 16 runs, which are spread over the disk.
func (p *sizedPool) positions() (all []int64) {
	const runs = 16
	for i := range int64(dataSize / mib) {
		all = append(all, i%runs*(p.size/runs)+i/runs*mib)
	}
	slices.Sort(all)
	return all
}

// writeImage makes the disk of db, as an import would.
func (p *sizedPool) writeImage() {
	f, err := os.Create(p.A.Image("db"))
	require.NoError(p, err)
	device.HintExtentSize(f)
	for _, at := range p.positions() {
		_, err := f.WriteAt(noise, at)
		require.NoError(p, err)
	}
	require.NoError(p, errors.Join(f.Truncate(p.size), f.Sync(), f.Close()))
	p.A.Settings = "disk = [ '" + f.Name() + ",raw,xvda,rw' ]\n"
}

func (p *sizedPool) requireData(path string) {
	f, err := os.Open(path)
	require.NoError(p, err)
	defer f.Close()
	data := make([]byte, mib)
	for _, at := range p.positions()[1:] { // the guest writes to the first sectors
		_, err := f.ReadAt(data, at)
		require.NoError(p, err)
		require.True(p, slices.Equal(data, noise), "%s differs at byte %d", path, at)
	}
}

func (p *sizedPool) spent() (c commandCost) {
	for _, m := range []*daemontest.Member{p.A, p.Pool.B} {
		c.bytes += procValue(p.B, m, "io", "rchar") + procValue(p.B, m, "io", "wchar")
		c.cpu += time.Duration((&server{pid: m.Pid()}).read(p.B)[cpuMicroseconds]) * time.Microsecond
	}
	return c
}

// measure counts until the hosts are idle again, so that the work which a command leaves to the background is included.
func (p *sizedPool) measure(name string, command func()) {
	before, began := p.spent(), time.Now()
	command()
	elapsed := time.Since(began)
	p.awaitIdle()
	after := p.spent()
	p.note(commandCost{name, after.bytes - before.bytes, elapsed, after.cpu - before.cpu})
}

func (p *sizedPool) note(c commandCost) {
	p.costs = append(p.costs, c)
	printRow("size/"+c.name, fmt.Sprintf("%d GiB", p.size/gib), c.cells())
}

func (p *sizedPool) awaitIdle() {
	const interval, idleBytes, idleCPU = 3 * time.Second, 256 << 10, 150 * time.Millisecond
	for last := p.spent(); ; {
		time.Sleep(interval)
		now := p.spent()
		if now.bytes-last.bytes < idleBytes && now.cpu-last.cpu < idleCPU {
			return
		}
		last = now
	}
}

// measureScrub counts from a start of the daemons with no pause between the extents, until both copies are verified.
func (p *sizedPool) measureScrub() {
	began := time.Now()
	p.restart("1ms")
	p.awaitVM("db", func(vm *v1.VM) bool {
		return len(vm.Copies) == 2 && vm.Copies[0].Verified != nil && vm.Copies[1].Verified != nil
	})
	cost := p.spent()
	cost.name, cost.elapsed = "scrub", time.Since(began)
	p.note(cost)
	p.restart(slowScrub)
	p.await(0)
	p.awaitIdle()
}

// restart gives the hosts another length of the scrub's round. The guest ends with its host's process, so it is stopped meanwhile.
func (p *sizedPool) restart(round string) {
	db := &v1.AboutVM{Vm: "db"}
	p.do(&v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: db}})
	p.Setenv(scrubVariable, round)
	for _, m := range []*daemontest.Member{p.A, p.Pool.B} {
		m.Stop()
		m.Start()
		m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	}
	p.do(&v1.DoRequest{Order: &v1.DoRequest_Start{Start: db}})
}

// awaitVM polls the witness, whose I/O is not counted.
func (p *sizedPool) awaitVM(name string, holds func(*v1.VM) bool) {
	require.Eventually(p, func() bool {
		return slices.ContainsFunc(p.W.Status().GetVms(), func(vm *v1.VM) bool { return vm.Name == name && holds(vm) })
	}, 20*time.Minute, time.Second)
}

// await waits until db is redundant, and both hosts have a number of its snapshots.
func (p *sizedPool) await(snapshots int) {
	p.awaitVM("db", func(vm *v1.VM) bool {
		incomplete := slices.ContainsFunc(vm.Snapshots, func(s *v1.VMSnapshot) bool { return len(s.Hosts) < 2 })
		return isRedundant(vm) && len(vm.Snapshots) == snapshots && !incomplete
	})
}

// do returns when a command for db is done.
func (p *sizedPool) do(r *v1.DoRequest) {
	if r.GetRevertSnapshot() != nil || r.GetRestoreBackup() != nil {
		p.awaitVM("db", func(vm *v1.VM) bool {
			r.Expect, r.Confirm = vm.Revision, "db"
			return true
		})
	}
	p.doAt(p.A, r)
}

func (p *sizedPool) doAt(m *daemontest.Member, r *v1.DoRequest) {
	r.OrderId = strconv.FormatInt(time.Now().UnixNano(), 36)
	for {
		answer, err := daemontest.Client(m.Socket).Do(p.Context(), connect.NewRequest(r))
		require.NoError(p, err)
		if answer.Msg.State != v1.DoResponse_ACCEPTED {
			require.Equal(p, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
			return
		}
	}
}
