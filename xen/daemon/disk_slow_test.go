package daemon_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	simdisk "holdfast/sim/disk"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/storage"
)

// hardDisk is the time of a write on a device that does 200 a second.
const hardDisk = 5 * time.Millisecond

// slowPool has a redundant VM on a, with modelled disks on both hosts.
type slowPool struct {
	*daemontest.Pool
	t     *testing.T
	disks map[string]*storage.Storage // by host
	guest *nbdtest.Client
	size  int64
}

func startSlowPool(t *testing.T, level string, size int64) *slowPool {
	p := &slowPool{Pool: daemontest.Start(t), t: t, disks: map[string]*storage.Storage{}, size: size}
	for _, m := range []*daemontest.Member{p.A, p.B} {
		s, err := storage.New(t.TempDir(), 1)
		require.NoError(t, err)
		p.disks[m.Name()] = s
		restartWith(m, func() { m.Devices = s.Mount() })
		t.Cleanup(func() { s.ChangeAll(simdisk.Health{}); s.SetWriteTime(0) })
	}
	p.A.ProtectDisk("db", level, size)
	p.A.Await(oneRedundantVM)
	var err error
	p.guest, err = daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	require.NoError(t, p.guest.Flush()) // before that, each write is made durable
	return p
}

// scatter writes half of the disk in pieces of 8 KiB of which none are adjacent, 16 at a time. It calls after with the number of each.
func (p *slowPool) scatter(after func(n int)) {
	const piece, depth = 8 << 10, 16
	places := rand.New(rand.NewPCG(1, 1)).Perm(int(p.size / piece / 2))
	data := bytes.Repeat([]byte{1}, piece)
	var writers sync.WaitGroup
	for first := range depth {
		writers.Go(func() {
			for n := first; n < len(places) && assert.NoError(p.t, p.guest.Write(int64(places[n])*2*piece, data)); n += depth {
				after(n)
			}
		})
	}
	writers.Wait()
}

// commit returns how long a flush takes, and the reply that follows it.
func (p *slowPool) commit() (flush, reply time.Duration) {
	began := time.Now()
	assert.NoError(p.t, p.guest.Flush())
	flush = time.Since(began)
	ctx, cancel := context.WithTimeout(p.t.Context(), 10*time.Minute)
	defer cancel()
	_, err := p.Network.Count(ctx, "db")
	assert.NoError(p.t, err)
	return flush, time.Since(began) - flush
}

// faults counts the events that blame a disk or end the VM's redundancy.
func (p *slowPool) faults() map[string]int {
	counts := map[string]int{}
	for _, m := range []*daemontest.Member{p.A, p.B} {
		answer, err := daemontest.Client(m.Socket).Events(p.t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
		require.NoError(p.t, err)
		for _, e := range answer.Msg.Events {
			if e.Kind == "disk-fault" || e.Kind == "fault-counted" || e.Kind == "exposed" || e.Kind == "resync" {
				counts[e.Kind]++
			}
		}
	}
	return counts
}

func eachSlowCase(t *testing.T, hosts []string, test func(t *testing.T, level, hosts string)) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		for _, slow := range hosts {
			daemontest.RunVirtual(t, fmt.Sprint(level, " on ", slow), func(t *testing.T) { test(t, level, slow) })
		}
	}
}

func TestSlowDiskSlowsTheGuest(t *testing.T) {
	eachSlowCase(t, []string{"ab", "a", "b"}, func(t *testing.T, level, hosts string) {
		written := int64(32 << 20) // 20 s of the disk's work
		if !testing.Short() && (hosts == "ab" || hosts == "b" && level == "ft") {
			written = 256 << 20
		}
		p := startSlowPool(t, level, 2*written)
		before := p.faults()
		for _, host := range hosts {
			p.disks[string(host)].SetWriteTime(hardDisk)
		}
		commit := func() {
			flush, reply := p.commit()
			t.Logf("the flush took %v, and the reply %v", flush, reply)
			assert.Less(t, flush, member.DiskTimeout/2)
			assert.Less(t, reply, member.DiskTimeout)
		}
		began := time.Now()
		p.scatter(func(n int) {
			if n%8000 == 3500 {
				commit()
			}
		})
		commit()
		t.Logf("%d MiB took %v", written>>20, time.Since(began))
		require.Equal(t, before, p.faults())
		require.True(t, p.A.Status().Redundant)
	})
}

// The pacer knows nothing of another program's writes, so only the disk's progress can save the copy.
func TestCongestedDiskDoesNotFail(t *testing.T) {
	eachSlowCase(t, []string{"a", "b"}, func(t *testing.T, level, host string) {
		p := startSlowPool(t, level, 4<<20)
		before := p.faults()
		const congestion = 5 * member.DiskTimeout
		p.disks[host].SetWriteTime(hardDisk)
		p.disks[host].Congest(congestion)
		began := time.Now()
		require.NoError(t, p.guest.Write(0, bytes.Repeat([]byte{1}, 4096)))
		p.commit()
		require.GreaterOrEqual(t, time.Since(began), congestion)
		require.Equal(t, before, p.faults())
		require.True(t, p.A.Status().Redundant)
	})
}

func TestResyncToCongestedDisk(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startSlowPool(t, "ha", 4<<20)
		p.B.Stop()
		p.scatter(func(int) {})
		p.commit()
		var sessions atomic.Int32
		var congest sync.Once
		p.disks["b"].SetWriteTime(hardDisk)
		p.B.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectExtentWrite {
				congest.Do(func() { p.disks["b"].Congest(4 * member.DiskTimeout) })
			}
			if e.Kind == model.EffectSend && e.Message.Kind == model.MsgIntent && !e.Message.Flags.Has(model.FlagError) {
				sessions.Add(1)
			}
		}
		began := time.Now()
		p.B.Start()
		p.A.Await(oneRedundantVM)
		require.Greater(t, time.Since(began), 4*member.DiskTimeout)
		require.EqualValues(t, 1, sessions.Load(), "the resync was given up")
	})
}

func TestSlowDiskThatHangsIsNoticedInTime(t *testing.T) {
	eachSlowCase(t, []string{"a", "b"}, func(t *testing.T, level, host string) {
		p := startSlowPool(t, level, 4<<20)
		p.disks[host].SetWriteTime(hardDisk)
		p.disks[host].Congest(time.Hour)
		var guest sync.WaitGroup
		guest.Go(func() { _ = p.guest.WriteFUA(0, bytes.Repeat([]byte{1}, 4096)) }) // a failover may end it
		time.Sleep(2 * member.DiskTimeout)
		require.True(t, p.A.Status().Redundant)

		p.disks[host].ChangeAll(simdisk.Health{Hang: true})
		hung := time.Now()
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State != v1.VM_REDUNDANT })
		t.Logf("noticed after %v", time.Since(hung))
		const decision = 50 * time.Millisecond // of the pool's log
		require.Less(t, time.Since(hung), member.DiskTimeout+decision)
		p.disks[host].ChangeAll(simdisk.Health{})
		p.disks[host].SetWriteTime(0)
		guest.Wait()
	})
}
