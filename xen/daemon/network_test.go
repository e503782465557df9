package daemon_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestCarriesNoLongerThanNeeded: a host that carried the traffic of another one's guest ends that when it is over. So it does if its daemon was away then, or
// if the guest goes on there.
func TestCarriesNoLongerThanNeeded(t *testing.T) {
	daemontest.Virtual(t, testCarriesNoLongerThanNeeded)
}

func testCarriesNoLongerThanNeeded(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	redundant := func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT }
	carries := func(does bool) {
		t.Helper()
		require.Eventually(t, func() bool { return p.B.Host.Carries("db") == does }, 30*time.Second, 10*time.Millisecond)
	}
	p.A.Await(redundant)
	p.A.Host.Unplug(true)
	carries(true)
	p.B.Stop()
	p.A.Host.Unplug(false)
	p.A.Await(func(s *v1.StatusResponse) bool {
		return daemontest.FindToDo(s, "GUEST_NETWORK_DOWN", "", "a") == nil
	})
	p.B.Start()
	carries(false)

	p.B.Await(redundant) // A may not have noticed yet that B was away
	p.A.Await(redundant)
	p.A.Host.Unplug(true)
	carries(true)
	p.A.PowerOff()
	carries(false)
}

// A host whose guest network breaks keeps its guest, whose clients are served by way of the other host; also when the daemon begins a new life meanwhile.
func TestBrokenNetworkIsRedirected(t *testing.T) {
	daemontest.Virtual(t, testBrokenNetworkIsRedirected)
}

func testBrokenNetworkIsRedirected(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	var last uint64
	counted := func() {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		count, err := p.Network.Count(ctx, "db")
		require.NoError(t, err)
		require.Greater(t, count, last)
		last = count
	}
	told := func(kind string) int {
		r, err := daemontest.Client(p.A.Socket).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{About: "db", All: true}))
		require.NoError(t, err)
		n := 0
		for _, e := range r.Msg.Events {
			if e.Kind == kind {
				n++
			}
		}
		return n
	}
	counted()
	p.A.Host.Unplug(true)
	counted()
	require.Equal(t, 1, told("redirected"))
	for _, m := range []*daemontest.Member{p.A, p.W} {
		m.Await(func(s *v1.StatusResponse) bool {
			return len(s.ToDo) == 1 && daemontest.FindToDo(s, "GUEST_NETWORK_DOWN", "", "a") != nil && !s.Redundant && strings.Contains(s.Summary, "If b fails now, clients cannot reach db")
		})
	}
	p.A.Stop()
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_REDUNDANT })
	counted()
	p.A.Host.Unplug(false)
	require.Eventually(t, func() bool { return told("direct") > 0 }, time.Minute, 10*time.Millisecond)
	counted()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && s.Vms[0].RunsOn == "a" })
}
