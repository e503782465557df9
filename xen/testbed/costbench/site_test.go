package costbench

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

var siteVMs = flag.Int("vms", 30, "VMs in the row site/return")

const (
	// extentVariable tells the daemons' processes their Hooks.ExtentBytes.
	extentVariable = "HOLDFAST_BENCH_EXTENT"
	// siteDisk has the extents of a disk of 2 TiB.
	siteDisk, siteExtent = 512 * mib, 4 * mib
)

// site counts what large disks and many VMs cost. A row fails if its count is above what the design promises.
type site struct {
	*testing.B
	a, b, w *daemontest.Member
}

func measureSite(b *testing.B) {
	for _, row := range []struct {
		name string
		run  func(site)
	}{
		{"first-copy", site.firstCopy}, {"absence", site.absence}, {"power-cut", site.powerCut}, {"reboot", site.reboot},
		{"migration", site.migration}, {"return", site.hostReturns}, {"log", site.log},
	} {
		b.Run(row.name, func(b *testing.B) {
			b.Setenv(extentVariable, fmt.Sprint(siteExtent))
			p := daemontest.StartServers(b)
			row.run(site{b, p.A, p.B, p.W})
			b.ReportMetric(0, "ns/op")
		})
	}
}

func (s site) await(vms int, state v1.VM_State) {
	s.w.Await(func(r *v1.StatusResponse) bool {
		return len(r.Vms) == vms && !slices.ContainsFunc(r.Vms, func(v *v1.VM) bool { return v.State != state })
	})
}

func (s site) do(at *daemontest.Member, r *v1.DoRequest) {
	answer, err := daemontest.Client(at.Socket).Do(s.Context(), connect.NewRequest(r))
	require.NoError(s, err)
	require.Equal(s, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
}

// database returns the disk of a redundant VM, on which scattered writes have left marks.
func (s site) database() (d *disk, marked int64) {
	s.a.ProtectDisk("db", "ha", siteDisk)
	s.await(1, v1.VM_REDUNDANT)
	d = dial(s.B, s.a.Disk("db"), siteDisk)
	_, marked = s.scatter(d, 1)
	return d, marked
}

// scatter writes as densely as 2,000 writes of 8 KiB a second do on 2 TiB in five minutes. It returns the bytes, and in how many extents.
func (s site) scatter(d *disk, seed uint64) (written, extents int64) {
	random, touched := rand.New(rand.NewPCG(seed, 0)), map[int64]bool{}
	for i := range 600_000 * d.size / (2 << 40) {
		at := random.Int64N(d.size/(2*block)) * 2 * block
		require.NoError(s, d.Write(at, noise[int64(seed)+i:][:2*block]))
		written, touched[at/siteExtent] = written+2*block, true
	}
	require.NoError(s, d.Flush())
	return written, int64(len(touched))
}

// output returns all that a member's process has written to sockets and files.
func (s site) output(m *daemontest.Member) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", m.Pid()))
	require.NoError(s, err)
	_, written, _ := strings.Cut(string(text), "wchar:")
	return int64(firstNumber(written))
}

func (s site) requireEqual() {
	first, err := os.ReadFile(s.a.Image("db"))
	require.NoError(s, err)
	second, err := os.ReadFile(filepath.Join(s.b.Copies("db"), "data"))
	require.NoError(s, err)
	require.True(s, bytes.Equal(first, second), "the copies differ")
}

func (s site) firstCopy() {
	s.a.ProtectDisk("db", "none", siteDisk)
	d := dial(s.B, s.a.Disk("db"), siteDisk)
	for d.next.Load() < siteDisk {
		require.NoError(s, d.writeNext())
	}
	require.NoError(s, d.Flush())
	hosts := []*server{watch(s.B, s.a.Pid(), s.a), watch(s.B, s.b.Pid(), s.b)}
	before := []counters{hosts[0].read(s.B), hosts[1].read(s.B)}
	s.do(s.a, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ha"}}})
	s.await(1, v1.VM_REDUNDANT)
	for i, host := range hosts {
		s.ReportMetric((host.read(s.B)[cpuMicroseconds]-before[i][cpuMicroseconds])/(siteDisk/mib), "CPU-µs/MiB-on-"+host.member.Name())
	}
	s.requireEqual()
}

func (s site) absence() {
	d, _ := s.database()
	b := &v1.AboutMember{Member: "b"}
	s.do(s.b, &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: b}})
	s.do(s.b, &v1.DoRequest{Order: &v1.DoRequest_DropTwins{DropTwins: b}}) // the last step of a host's shutdown
	s.b.Stop()
	s.resync(d, 0)
}

func (s site) powerCut() {
	d, marked := s.database()
	s.b.Kill()
	s.resync(d, marked)
}

// resync has b miss some writes, and return.
func (s site) resync(d *disk, marked int64) {
	missed, _ := s.scatter(d, 2)
	s.await(1, v1.VM_ONE_COPY)
	before := s.output(s.a)
	s.b.Start()
	s.await(1, v1.VM_REDUNDANT)
	sent := s.output(s.a) - before
	s.ReportMetric(float64(missed>>10), "KiB-missed")
	s.ReportMetric(float64(marked*siteExtent>>10), "KiB-marked")
	s.ReportMetric(float64(sent>>10), "KiB-sent")
	require.LessOrEqual(s, sent, 2*missed+marked*siteExtent)
	s.requireEqual()
}

func (s site) reboot() {
	s.copiesNothing(&v1.DoRequest{Order: &v1.DoRequest_Reboot{Reboot: &v1.Reboot{Vm: "db"}}})
}

func (s site) migration() {
	s.copiesNothing(&v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db", Method: v1.Migration_LIVE}}})
}

func (s site) copiesNothing(command *v1.DoRequest) {
	s.database()
	copied := func() int64 { return s.a.Counts().Copied + s.b.Counts().Copied }
	before, revision := copied(), s.a.Status().Vms[0].Revision
	s.do(s.a, command)
	s.a.Await(func(r *v1.StatusResponse) bool {
		return r.Vms[0].Revision != revision && r.Vms[0].State == v1.VM_REDUNDANT
	})
	s.ReportMetric(float64(copied()-before), "extents")
	require.Equal(s, before, copied())
	s.requireEqual()
}

// hostReturns has all VMs but one resync whole extents, while that one commits.
func (s site) hostReturns() {
	const size = 24 * mib
	for i := range *siteVMs {
		s.a.ProtectDisk(fmt.Sprint("vm", i), "ha", size)
	}
	s.await(*siteVMs, v1.VM_REDUNDANT)
	s.b.Stop()
	s.await(*siteVMs, v1.VM_ONE_COPY)
	for i := 1; i < *siteVMs; i++ {
		for d := dial(s.B, s.a.Disk(fmt.Sprint("vm", i)), size); d.next.Load() < size; {
			require.NoError(s, d.writeNext())
		}
	}
	d, before := dial(s.B, s.a.Disk("vm0"), block), s.a.Counts().Extents
	s.b.Start()
	var inFlight int64
	var longest time.Duration
	for extents, began := int64(*siteVMs-1)*size/siteExtent, time.Now(); s.b.Counts().Copied < extents; {
		require.Less(s, time.Since(began), time.Minute)
		copied, read := s.b.Counts().Copied, s.a.Counts().Extents-before
		if s.b.Counts().Copied == copied { // so both counts are of one instant
			inFlight = max(inFlight, (read-copied)*siteExtent)
		}
		committed := time.Now()
		require.NoError(s, d.commit())
		longest = max(longest, time.Since(committed))
	}
	s.await(*siteVMs, v1.VM_REDUNDANT)
	s.ReportMetric(float64(inFlight/mib), "MiB-in-flight")
	s.ReportMetric(float64(longest.Milliseconds()), "ms-longest-commit")
	s.ReportMetric(float64(s.b.Counts().Copied), "extents")
	require.LessOrEqual(s, inFlight, int64(16*mib))
}

// log commits to one of four disks, while another one has writes that are not flushed.
func (s site) log() {
	const commits = 200
	s.a.ProtectDisk("db", "ha", 256*mib, 16*mib, 16*mib, 16*mib)
	s.await(1, v1.VM_REDUNDANT)
	data, log := dial(s.B, s.a.Disk("db"), 256*mib), dial(s.B, s.a.Disk("db/xvdb"), mib)
	for data.next.Load() < data.size {
		require.NoError(s, data.writeNext())
	}
	hosts := []*daemontest.Member{s.a, s.b}
	dataSyncs := func(m *daemontest.Member) int64 {
		counts := m.Counts()
		return counts.Syncs - counts.LogSyncs
	}
	before := []int64{dataSyncs(hosts[0]), dataSyncs(hosts[1])}
	for range commits {
		require.NoError(s, log.commit())
	}
	for i, m := range hosts {
		each := float64(dataSyncs(m)-before[i]) / commits
		s.ReportMetric(each, "syncs/commit-on-"+m.Name())
		require.InDelta(s, 1, each, 0.1) // checksums are secured in the background
	}
}
