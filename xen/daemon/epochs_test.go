package daemon_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// shortEpochs returns a pool with the daemon's own epochs and the ft VM db on a, and the number of checkpoints that it has taken.
func shortEpochs(t *testing.T) (*daemontest.Pool, *atomic.Int64) {
	p, captures := daemontest.Start(t), &atomic.Int64{}
	for _, m := range []*daemontest.Member{p.A, p.B} {
		m.Stop()
		m.ShortEpochs = true
		m.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectCapture {
				captures.Add(1)
			}
		}
		m.Start()
	}
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority && s.Redundant })
	p.A.ProtectDisk("db", "ft", 1<<20)
	p.A.Await(oneRedundantVM)
	return p, captures
}

// replyTime returns how long a client of db waits for a reply, in virtual time.
func replyTime(t *testing.T, p *daemontest.Pool) time.Duration {
	began := time.Now()
	_, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
	return time.Since(began)
}

func TestEpochsFollowTheOutput(t *testing.T) { daemontest.Virtual(t, testEpochsFollowTheOutput) }

func testEpochsFollowTheOutput(t *testing.T) {
	p, captures := shortEpochs(t)
	// idle returns the number of checkpoints, once the guest is some seconds into a long epoch.
	idle := func() int64 {
		time.Sleep(4 * time.Second)
		before := captures.Load()
		time.Sleep(3 * time.Second)
		require.Equal(t, before, captures.Load(), "checkpoints of an idle guest")
		return before
	}
	before := idle()
	for range 20 {
		require.Less(t, replyTime(t, p), 5*time.Millisecond)
	}
	require.LessOrEqual(t, captures.Load()-before, int64(2*20))

	before = idle()
	disk, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	require.NoError(t, disk.Write(0, make([]byte, 4096)))
	time.Sleep(10 * time.Millisecond)
	require.Greater(t, captures.Load(), before, "a disk write ends a long epoch")
}

func TestLatencyTargetStaysWithTheVM(t *testing.T) {
	daemontest.Virtual(t, testLatencyTargetStaysWithTheVM)
}

func testLatencyTargetStaysWithTheVM(t *testing.T) {
	p, _ := shortEpochs(t)
	expect := func(want time.Duration, when string) {
		replyTime(t, p) // so that the next one is at the start of an epoch
		require.InDelta(t, want, replyTime(t, p), float64(5*time.Millisecond), when)
	}
	require.NoError(t, p.A.Daemon.WriteLatencyTarget("db", 80))
	expect(80*time.Millisecond, "once it is set")

	p.A.Stop()
	p.A.Start()
	p.A.Await(oneRedundantVM)
	expect(80*time.Millisecond, "after a restart of the daemon")

	p.A.PowerOff()
	answers(t, p, "db")
	p.A.PowerOn()
	p.B.Await(oneRedundantVM)
	expect(80*time.Millisecond, "after a failover")

	require.NoError(t, p.B.Daemon.WriteLatencyTarget("db", 0))
	expect(0, "once it is automatic again")
}
