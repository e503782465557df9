package costbench

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/tools"
)

var (
	snapshotMiB = flag.Int64("snapshot-mib", 256, "size of the disk that gets a snapshot")
	fillKiB     = flag.Int64("fill-kib", 16, "size of the writes that fill that disk in random order, up to 1024")
	noHint      = flag.Bool("no-hint", false, "leave out the extent size hint that create and import give the primary's sparse file")
)

// BenchmarkSnapshot prints what a snapshot costs a VM at level ha. Both hosts share one XFS on a loop device.
func BenchmarkSnapshot(b *testing.B) {
	size := *snapshotMiB * mib
	b.Setenv("TMPDIR", tools.XFS(b, 8*size+8<<30))
	p := daemontest.StartServers(b)
	db, plain := filledDisk(b, p, "db", size), filledDisk(b, p, "plain", min(size, 1<<30))
	row := func(name string, d time.Duration) { printRow(name, d.Round(time.Millisecond).String(), nil) }
	take := func(name string) {
		row("longest write meanwhile", longestWrite(b, db, func() {
			began := send(b, p, &v1.DoRequest{Order: &v1.DoRequest_TakeSnapshot{TakeSnapshot: &v1.TakeSnapshot{Vm: "db", Name: name}}})
			for i, where := range []string{"one host", "both hosts"} {
				awaitVM(b, p, "db", func(vm *v1.VM) bool {
					return slices.ContainsFunc(vm.Snapshots, func(s *v1.VMSnapshot) bool { return s.Name == name && len(s.Hosts) > i })
				})
				row(name+" snapshot on "+where, time.Since(began))
			}
		}))
	}

	row("longest write without a snapshot", longestWrite(b, db, func() { time.Sleep(3 * time.Second) }))
	compareCommits(b, "before", db, plain)
	take("first")
	compareCommits(b, "with a snapshot", db, plain)
	take("second")
	row("longest write during a deletion", longestWrite(b, db, func() {
		send(b, p, &v1.DoRequest{Order: &v1.DoRequest_DeleteSnapshot{DeleteSnapshot: &v1.DeleteSnapshot{Vm: "db", Snapshot: "second"}}})
		time.Sleep(3 * time.Second) // XFS frees the blocks in the background
	}))

	began := send(b, p, &v1.DoRequest{Order: &v1.DoRequest_RevertSnapshot{RevertSnapshot: &v1.RevertSnapshot{Vm: "db", Snapshot: "first"}}})
	awaitVM(b, p, "db", func(vm *v1.VM) bool { return len(vm.Snapshots) == 2 })
	row("revert: the present is kept", time.Since(began))
	awaitVM(b, p, "db", func(*v1.VM) bool {
		guest, err := daemontest.DialDisk(p.A.Disk("db"))
		return err == nil && errors.Join(guest.Read(0, make([]byte, block)), guest.Close()) == nil
	})
	row("revert: the guest reads its disk", time.Since(began))
	awaitVM(b, p, "db", isRedundant)
	row("revert: redundant", time.Since(began))
	b.ReportMetric(0, "ns/op")
}

func isRedundant(vm *v1.VM) bool { return vm.State == v1.VM_REDUNDANT }

func awaitVM(b *testing.B, p *daemontest.Pool, name string, holds func(*v1.VM) bool) {
	require.Eventually(b, func() bool {
		return slices.ContainsFunc(p.A.Status().GetVms(), func(vm *v1.VM) bool { return vm.Name == name && holds(vm) })
	}, time.Minute+time.Duration(*snapshotMiB)*50*time.Millisecond, 50*time.Millisecond)
}

// send begins a command for db, and returns when it was sent.
func send(b *testing.B, p *daemontest.Pool, r *v1.DoRequest) time.Time {
	awaitVM(b, p, "db", func(vm *v1.VM) bool {
		r.Expect = vm.Revision
		return isRedundant(vm)
	})
	began := time.Now()
	r.OrderId, r.Confirm, r.NoWait = strconv.FormatInt(began.UnixNano(), 36), "db", true
	answer, err := daemontest.Client(p.A.Socket).Do(b.Context(), connect.NewRequest(r))
	require.NoError(b, err)
	require.NotEqual(b, v1.DoResponse_REFUSED, answer.Msg.State, answer.Msg.Text)
	return began
}

// filledDisk returns that of a new VM, all of which was written in random order, with frequent flushes.
func filledDisk(b *testing.B, p *daemontest.Pool, name string, size int64) *disk {
	if !*noHint {
		f, err := os.Create(p.A.Image(name))
		require.NoError(b, err)
		device.HintExtentSize(f)
		require.NoError(b, f.Close())
	}
	p.A.ProtectDisk(name, "ha", size)
	awaitVM(b, p, name, isRedundant)
	d, unit := dial(b, p.A.Disk(name), size), *fillKiB<<10
	for batch := range slices.Chunk(rand.Perm(int(size/unit)), 1024) {
		var writes errgroup.Group
		writes.SetLimit(32)
		for _, i := range batch {
			writes.Go(func() error { return d.Write(int64(i)*unit, noise[:unit]) })
		}
		require.NoError(b, errors.Join(writes.Wait(), d.Flush()))
	}
	return d
}

// longestWrite returns the longest that a random write and its flush take during some work.
func longestWrite(b *testing.B, d *disk, work func()) (longest time.Duration) {
	var done atomic.Bool
	var guest errgroup.Group
	guest.Go(func() (err error) {
		for !done.Load() && err == nil {
			began := time.Now()
			err = d.commit()
			longest = max(longest, time.Since(began))
		}
		return err
	})
	work()
	done.Store(true)
	require.NoError(b, guest.Wait())
	return longest
}

// compareCommits prints the speed of flushed writes as a fraction of that of a reference. The two take turns at the same positions.
func compareCommits(b *testing.B, when string, d, reference *disk) {
	const commits = 1000
	random, sequential := make([]int64, commits), make([]int64, commits)
	for i := range commits {
		random[i], sequential[i] = reference.anywhere(), int64(i)*block%reference.size
	}
	compare := func(name string, positions []int64) {
		var took [2]time.Duration
		for _, at := range positions {
			for i, one := range []*disk{d, reference} {
				began := time.Now()
				require.NoError(b, errors.Join(one.Write(at, noise[:block]), one.Flush()))
				took[i] += time.Since(began)
			}
		}
		mean := func(i int) string { return (took[i] / commits).Round(time.Microsecond).String() }
		printRow(name+", "+when, fmt.Sprintf("%.2f", float64(took[1])/float64(took[0])), []string{mean(0), "against " + mean(1)})
	}
	compare("sequential commits", sequential)
	compare("random commits", random)
	compare("the same again", random)
}
