package daemon_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// TestRestlessGuest: a guest that does not stand still for a checkpoint may do nothing else while it is asked. So it is asked more and more seldom, and people
// hear why it has one copy only. As soon as it does, it has two.
func TestRestlessGuest(t *testing.T) { daemontest.Virtual(t, testRestlessGuest) }

func testRestlessGuest(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Host.Fail(memory.Balking, 5)
	p.A.Protect("db", "ft")
	at := func(left int) time.Time {
		require.Eventually(t, func() bool { return p.A.Host.Failing(memory.Balking) <= left }, time.Minute, time.Millisecond)
		return time.Now()
	}
	at(2)
	p.A.Await(func(s *v1.StatusResponse) bool {
		return len(s.Vms) == 1 && strings.Contains(s.Vms[0].Note, "does not suspend")
	})
	fourth := at(1)
	answers(t, p, "db")
	require.Greater(t, at(0).Sub(fourth), 2*time.Second, "eight times as long as it was asked the first time")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
}

// TestBootingGuestIsWaitedFor: the second copy is begun once, however long the guest takes to load its drivers.
func TestBootingGuestIsWaitedFor(t *testing.T) { daemontest.Virtual(t, testBootingGuestIsWaitedFor) }

func testBootingGuestIsWaitedFor(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Host.Fail(memory.Booting, 6)
	p.A.Protect("db", "ft")
	require.Eventually(t, func() bool { return p.A.Host.Failing(memory.Booting) < 6 }, time.Minute, time.Millisecond)
	again := halt(t, p.A, api.StageResyncStarted)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	require.Empty(t, again)
}
