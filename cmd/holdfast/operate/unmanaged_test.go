package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// alarmed demands that every member reports a domain db on a host. It then destroys that domain, and demands the all-clear.
func alarmed(t *testing.T, p *daemontest.Pool, on *daemontest.Member, meanwhile func()) {
	t.Helper()
	members := []*daemontest.Member{p.A, p.B, p.W}
	for _, m := range members {
		awaitEvent(t, m, "A domain db that Holdfast did not start is running on "+on.Name())
		out, _, code := holdfast(t, m.Socket, "status")
		require.Equal(t, exitRefused, code)
		require.Contains(t, out, "NOT REDUNDANT   db was started outside Holdfast on "+on.Name())
		require.Contains(t, metricsOf(m), `holdfast_vm_unmanaged_domains{pool="plant",vm="db"} 1`)
	}
	_, _, code := holdfast(t, p.W.Socket, "status", "db")
	require.Equal(t, exitRefused, code)
	meanwhile()

	domain, err := on.Host.Find("db")
	require.NoError(t, err)
	require.NotNil(t, domain, "it is left to the operator")
	state, err := domain.State()
	require.NoError(t, err)
	require.Equal(t, hypervisor.Alive, state)
	require.NoError(t, domain.Destroy(t.Context()))
	for _, m := range members {
		awaitEvent(t, m, "that Holdfast did not start is gone")
		m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		require.Contains(t, metricsOf(m), `holdfast_vm_unmanaged_domains{pool="plant",vm="db"} 0`)
	}
}

func TestXLCreateOnTheOtherHost(t *testing.T) { daemontest.Virtual(t, testXLCreateOnTheOtherHost) }

func testXLCreateOnTheOtherHost(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	succeeds(t, g.A, "migrate", "db") // a remembers the domain that it had
	g.serves(g.B, blocks{"A": diskBlocks})
	require.NoError(t, g.A.Host.Start("db"))
	alarmed(t, g.Pool, g.A, func() { restart(g.A) })
}

func TestXLCreateOnAHostWithoutACopy(t *testing.T) {
	daemontest.Virtual(t, testXLCreateOnAHostWithoutACopy)
}

func testXLCreateOnAHostWithoutACopy(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	c := g.Join("c")
	require.NoError(t, c.Host.Start("db"))
	alarmed(t, g.Pool, c, func() {})
}

func TestXLCreateWhileOff(t *testing.T) { daemontest.Virtual(t, testXLCreateWhileOff) }

func testXLCreateWhileOff(t *testing.T) {
	g := stoppedGuest(t, "ha")
	require.NoError(t, g.A.Host.Start("db"))
	alarmed(t, g.Pool, g.A, func() {
		require.Contains(t, isRefused(t, g.B, "start", "db"), "Shut it down there first")
		restart(g.A)
	})
	succeeds(t, g.B, "start", "db")
	g.serves(g.A, lastWritten)
}
