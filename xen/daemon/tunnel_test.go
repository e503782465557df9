package daemon_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

func wireGuardOf(m *daemontest.Member) *memory.WireGuard {
	return m.Host.WireGuard().(*memory.WireGuard)
}

func startWithTunnel(t *testing.T) *daemontest.Pool {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	return p
}

func requireAnswer(t *testing.T, p *daemontest.Pool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	_, err := p.Network.Count(ctx, "db")
	require.NoError(t, err)
}

// A tunnel is needed only after a failure, so one that a firewall blocks must be reported before (R14).
func TestBlockedTunnelIsReported(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startWithTunnel(t)
		wireGuardOf(p.B).Block(true)
		time.Sleep(2 * time.Minute)
		item := p.W.AwaitToDo("TUNNEL_FAILED", "", "a")
		require.Contains(t, item.Text, "full-size packets do not pass")
		require.Contains(t, item.Text, "UDP 9474")

		p.A.Host.Unplug(true)
		p.W.AwaitToDo("GUEST_NETWORK_DOWN", "", "a")
		_, redirected := p.A.Host.Redirection("db")
		require.False(t, redirected, "nothing would arrive")

		wireGuardOf(p.B).Block(false)
		requireAnswer(t, p)
		p.A.Host.Unplug(false)
		p.W.Await(func(s *v1.StatusResponse) bool { return len(s.ToDo) == 0 })
	})
}

func TestRedirectionFollowsNewKeys(t *testing.T) {
	for name, change := range map[string]func(*daemontest.Pool){
		"the partner reboots": func(p *daemontest.Pool) {
			p.B.PowerOff()
			p.B.PowerOn()
		},
		"the partner's device is deleted": func(p *daemontest.Pool) { wireGuardOf(p.B).Delete() },
		"its own device is deleted":       func(p *daemontest.Pool) { wireGuardOf(p.A).Delete() },
	} {
		t.Run(name, func(t *testing.T) {
			daemontest.Virtual(t, func(t *testing.T) {
				p := startWithTunnel(t)
				p.A.Host.Unplug(true)
				p.A.AwaitToDo("GUEST_NETWORK_DOWN", "", "a")
				requireAnswer(t, p)
				change(p)
				requireAnswer(t, p)
			})
		})
	}
}

func TestTunnelRecoversFromClocksThatGoBack(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startWithTunnel(t)
		a := wireGuardOf(p.A)
		time.Sleep(time.Minute)
		partner := a.Peers()[0].Address
		a.RefuseHandshakes()
		wireGuardOf(p.B).RefuseHandshakes()
		require.False(t, a.Reaches(partner))
		time.Sleep(5 * time.Minute)
		require.True(t, a.Reaches(partner))
		require.Empty(t, p.W.Status().ToDo)
	})
}

func TestHostThatLeavesLosesItsTunnel(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.Join("c")
		hasPeers := func(n int) func() bool { return func() bool { return len(wireGuardOf(p.A).Peers()) == n } }
		require.Eventually(t, hasPeers(2), time.Minute, 100*time.Millisecond)
		carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: "c"}}})
		require.Eventually(t, hasPeers(1), time.Minute, 100*time.Millisecond)
	})
}
