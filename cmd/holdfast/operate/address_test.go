package operate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// installed is a member with a configuration file.
type installed struct {
	*daemontest.Member
	t             *testing.T
	config, state string
	restart       func() error // stands for systemd
}

// installPool gives a the addresses 127.0.0.11, .12 and .13, b .21, .22 and .23, and w .31.
func installPool(t *testing.T, p *daemontest.Pool) (a, b, w *installed) {
	var all []*installed
	for i, m := range []*daemontest.Member{p.A, p.B, p.W} {
		ip := func(link int) string { return fmt.Sprintf("127.0.0.%d%d", i+1, link) }
		network := member.Network{Management: ip(1), Port: member.Port}
		if m != p.W {
			network.A1, network.A2 = ip(2), ip(3)
		}
		one := &installed{Member: m, t: t, restart: func() error { m.Stop(); m.Start(); return nil }}
		m.Stop()
		one.config, one.state = m.Install(network)
		m.Start()
		for _, other := range []*daemontest.Member{p.A, p.B, p.W} {
			awaitListed(other, m.Name(), ip(1))
		}
		all = append(all, one)
	}
	return all[0], all[1], all[2]
}

func awaitListed(at *daemontest.Member, name, ip string) {
	at.Await(func(s *v1.StatusResponse) bool {
		return s.Majority && memberNamed(s, name).Addresses["mgmt"] == ip+":9470"
	})
}

// address runs the command on the member's machine, and demands an exit code.
func (m *installed) address(wantCode int, args ...string) string {
	m.t.Helper()
	var out strings.Builder
	cmd := addressCommand(Terminal{Out: &out, Err: &out, Now: time.Now, Dial: daemontest.Client, Restart: func(context.Context) error { return m.restart() }})
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(append(args, "--socket", m.Socket, "--config", m.config, "--state", m.state))
	code, err := 0, cmd.ExecuteContext(m.t.Context())
	if exit, is := errors.AsType[*Exit](err); is {
		code = exit.Code
	} else if err != nil {
		code = exitUsage
	}
	require.Equal(m.t, wantCode, code, "%s%v", &out, err)
	return fmt.Sprint(&out, err)
}

// One network at a time, even the host that runs a VM gets new addresses without a failover.
func TestAddressOfOneMember(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		a, b, w := installPool(t, p)
		p.A.Protect("db", "ha")
		awaitRedundantDB(p.A)
		guest := p.A.Host.Guest("db")

		require.Contains(t, a.address(exitUsage, "--management", "127.0.0.411"), "an IP address is needed")
		require.Contains(t, a.address(exitUsage, "x=127.0.0.41"), "no member x")
		require.Contains(t, a.address(exitRefused, "--management", "0.0.0.0"), "does not have the address")
		require.Contains(t, a.address(exitRefused, "--management", "127.0.0.41", "--a1", "127.0.0.42", "--a2", "127.0.0.43"), "db would fail over")
		a.address(0, "--management", "127.0.0.41", "--dry-run")
		require.NoFileExists(t, member.PreviousConfig(a.config))

		a.address(0, "--management", "127.0.0.41")
		a.address(0, "--a1", "127.0.0.42", "--a2", "127.0.0.43")
		w.address(0, "--management", "127.0.0.61")
		require.Regexp(t, `a +online +127.0.0.41:9470 +127.0.0.42:9470 +127.0.0.43:9470`, w.address(0))
		awaitEvent(t, p.B, "The addresses of a have changed: mgmt from 127.0.0.11:9470 to 127.0.0.41:9470.")
		require.Contains(t, w.address(0, "--undo"), "w now has the addresses 127.0.0.31.")
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 })
		require.Same(t, guest, p.A.Host.Guest("db"))
		require.Empty(t, p.B.Host.Config("db"), "b has created a domain")

		p.W.Stop()
		p.B.Await(func(s *v1.StatusResponse) bool { return memberNamed(s, "w").State == v1.Member_SILENT })
		require.Contains(t, b.address(exitRefused, "--port", "9480"), "no quorum without it")
	})
}

// The daemon does not come back at the new addresses, so the command returns to the old ones.
func TestAddressIsRolledBack(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		_, b, _ := installPool(t, p)
		restarts := b.restart
		b.restart = func() error { b.restart = restarts; b.Stop(); return nil }
		require.Contains(t, b.address(exitRefused, "--management", "127.0.0.51", "--within", "10s"), "b has its old ones again")
		awaitListed(p.B, "b", "127.0.0.21")
		c, err := member.ReadConfig(b.config)
		require.NoError(t, err)
		require.Equal(t, "127.0.0.21", c.Network.Management)
	})
}

// All members move at once, with a typing error and a daemon's death on the way. A clone is still refused afterwards.
func TestAddressesOfAWholeSite(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		a, b, w := installPool(t, p)
		g := newDiskGuest(t, p, "ha")
		g.writes(p.A, "B", diskBlocks)
		for _, m := range []*installed{a, b, w} {
			m.PowerOff()
			m.Boot = "second"
			if m.Host != nil {
				m.Host.PowerOn()
			}
		}
		clone := p.Clone(p.B)

		a.address(0, "a=127.0.0.41", "b=127.0.0.61", "w=127.0.0.66", "--a1", "127.0.0.42", "--a2", "127.0.0.43")
		w.address(0, "--management", "127.0.0.61")
		b.address(0, "--management", "127.0.0.51", "--a1", "127.0.0.52", "--a2", "127.0.0.53")
		require.Contains(t, a.AwaitToDo("WRONG_PEER", "", "b").Text, "the machine at 127.0.0.61:9470 is not b")
		require.Contains(t, a.AwaitToDo("PEER_NOT_FOUND", "", "w").Text, "w does not answer at 127.0.0.66:9470")
		require.False(t, a.Status().Majority)

		a.address(0, "b=127.0.0.51", "w=127.0.0.61")
		a.Await(func(s *v1.StatusResponse) bool { return memberNamed(s, "b").State != v1.Member_SILENT })
		require.NoError(t, a.restart())
		for _, m := range []*installed{a, b, w} {
			for name, ip := range map[string]string{"a": "127.0.0.41", "b": "127.0.0.51", "w": "127.0.0.61"} {
				awaitListed(m.Member, name, ip)
			}
			m.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 })
		}
		awaitRedundantDB(p.A)
		runsOn := map[string]*daemontest.Member{"a": p.A, "b": p.B}[find(a.Status(), "db").RunsOn]
		require.Equal(t, blocks{"B": diskBlocks}, g.reads(runsOn))

		config, state := clone.Install(member.Network{Management: "127.0.0.71", Port: member.Port})
		copied := &installed{Member: clone, t: t, config: config, state: state, restart: func() error { clone.Start(); return nil }}
		copied.address(0, "a=127.0.0.41", "w=127.0.0.61")
		clone.Await(func(s *v1.StatusResponse) bool { return strings.HasPrefix(s.Summary, "This machine is a clone of b") })
		awaitListed(p.A, "b", "127.0.0.51")
	})
}

func TestAddressesAsJSONAgreeWithTheStatus(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		require.Regexp(t, `"redundant":\s+true`, succeeds(t, daemontest.Start(t).A, "address", "--json"))
	})
}
