package daemon_test

import (
	"bytes"
	"context"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// testTimeout is the failure timeout that daemontest gives members in place of the default of 2 s. The setting scales it.
const testTimeout = 3 * time.Second

func askDetection(t *testing.T, m *daemontest.Member, role api.Role, ms *uint32) *v1.DoResponse {
	t.Helper()
	command := &v1.DoRequest{Order: &v1.DoRequest_Settings{Settings: &v1.PoolSettings{FailureDetectionMs: ms}}}
	answer, err := m.Daemon.Operators().Do(t.Context(), api.Principal{Name: "ann", Role: role}, command)
	require.NoError(t, err)
	return answer
}

func setDetection(t *testing.T, m *daemontest.Member, ms uint32) {
	t.Helper()
	answer := askDetection(t, m, api.Admin, &ms)
	require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
}

// restartAll starts each daemon again, after change, and waits until the pool has settled.
func restartAll(p *daemontest.Pool, change func(*daemontest.Member)) {
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		m.Stop()
		change(m)
		m.Start()
		m.Await(func(s *v1.StatusResponse) bool { return s.Majority && s.Redundant })
	}
	time.Sleep(2 * testTimeout) // links without an address are presumed to work at first
}

// countSuspicions counts how often a member takes another one, or a link to it, for lost.
func countSuspicions(p *daemontest.Pool) *atomic.Int32 {
	count := new(atomic.Int32)
	restartAll(p, func(m *daemontest.Member) {
		m.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectNotify && (e.Notice.Kind == model.NoticeSuspected || e.Notice.Kind == model.NoticeLinkDown) {
				count.Add(1)
			}
		}
	})
	count.Store(0)
	return count
}

func TestFailoverFollowsTheDetectionTime(t *testing.T) {
	for name, c := range map[string]struct {
		ms       uint32
		restart  bool
		patience int
		want     time.Duration
	}{
		"default":         {want: testTimeout},
		"shortest":        {ms: 200, want: testTimeout / 10},
		"after a restart": {ms: 200, restart: true, want: testTimeout / 10},
		"with patience":   {ms: 200, restart: true, patience: 3, want: 3 * testTimeout / 10},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := daemontest.Start(t)
			setDetection(t, p.W, c.ms)
			if c.restart {
				restartAll(p, func(m *daemontest.Member) { m.Patience = c.patience })
			}
			p.A.Protect("db", "ft")
			p.B.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
			time.Sleep(testTimeout * time.Duration(max(c.patience, 1)))

			lost := time.Now()
			p.A.PowerOff()
			p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" })
			took := time.Since(lost)
			t.Log("the failover took", took)
			require.Greater(t, took, c.want*3/4)
			require.Less(t, took, c.want*3/2)
		})
	}
}

func TestChangingTheDetectionTimeSuspectsNobody(t *testing.T) {
	daemontest.Virtual(t, testChangingTheDetectionTimeSuspectsNobody)
}

func testChangingTheDetectionTimeSuspectsNobody(t *testing.T) {
	p := daemontest.Start(t)
	suspicions := countSuspicions(p)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
	var last uint64
	for i, ms := range []uint32{200, 2000, 250, 200, 1000, 0} {
		setDetection(t, []*daemontest.Member{p.A, p.B, p.W}[i%3], ms)
		for range 35 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			count, err := p.Network.Count(ctx, "db")
			cancel()
			require.NoError(t, err)
			require.Greater(t, count, last)
			last = count
			time.Sleep(100 * time.Millisecond)
		}
	}
	require.Zero(t, suspicions.Load())
	require.EqualValues(t, 2000, p.A.Status().Settings.GetFailureDetectionMs())
}

func TestStuckResyncDelaysNoHeartbeat(t *testing.T) {
	daemontest.Virtual(t, testStuckResyncDelaysNoHeartbeat)
}

func testStuckResyncDelaysNoHeartbeat(t *testing.T) {
	const size = 16 << 20
	p := daemontest.Start(t)
	gate := gatedDevices{device.System, size / 2, make(chan struct{})}
	open := sync.OnceFunc(func() { close(gate.open) })
	defer open()
	p.B.Devices = gate
	suspicions := countSuspicions(p)
	setDetection(t, p.A, 200)

	require.NoError(t, os.WriteFile(p.A.Image("db"), bytes.Repeat([]byte{1}, size), 0o600))
	p.A.Settings = "disk = [ '" + p.A.Image("db") + ",raw,xvda,rw' ]\n"
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].GetCopiedPercent() > 0 })
	time.Sleep(testTimeout)
	require.False(t, p.A.Status().Redundant)
	open()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	require.Zero(t, suspicions.Load())
}

func TestDetectionTimesThatAreRefused(t *testing.T) {
	daemontest.Virtual(t, testDetectionTimesThatAreRefused)
}

func testDetectionTimesThatAreRefused(t *testing.T) {
	p := daemontest.Start(t)
	refused := func(role api.Role, ms *uint32, code, text string) {
		t.Helper()
		answer := askDetection(t, p.A, role, ms)
		assert.Equal(t, v1.DoResponse_REFUSED, answer.State)
		assert.Equal(t, code, answer.Code)
		assert.Contains(t, answer.Text, text)
	}
	refused(api.Admin, new(uint32(199)), "INVALID", "from 200 to 2000 ms, not 199 ms")
	refused(api.Admin, new(uint32(2001)), "INVALID", "raise patience")
	refused(api.Admin, nil, "INVALID", "no setting")
	refused(api.Operator, new(uint32(500)), "INVALID", "requires an administrator")
	require.EqualValues(t, 2000, p.A.Status().Settings.GetFailureDetectionMs())
	setDetection(t, p.A, 0)
}
