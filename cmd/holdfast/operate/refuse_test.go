package operate

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// TestRefusedGuests: what cannot be protected is refused with one line before anything is changed, and can be when that is mended.
func TestRefusedGuests(t *testing.T) { daemontest.Virtual(t, testRefusedGuests) }

func testRefusedGuests(t *testing.T) {
	p := daemontest.Start(t)
	folder := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(folder, name)
		require.NoError(t, os.WriteFile(path, []byte("name = 'db'\nmemory = 1\n"+text), 0o600))
		return path
	}
	plain := file("plain", "")
	change := func(h *daemontest.Member, with func(*hypervisor.Machine)) func() func() {
		return func() func() {
			var old hypervisor.Machine
			h.Host.Change(func(m *hypervisor.Machine) { old = *m; with(m) })
			return func() { h.Host.Change(func(m *hypervisor.Machine) { *m = old }) }
		}
	}
	require.NoError(t, p.A.Host.Start("db"))
	for _, c := range []struct {
		name, config string
		before       func() (after func())
		want         []string
	}{
		{"broken file", file("broken", "vcpus 2\n"), nil, []string{"line 3"}},
		{"balloon", file("balloon", "maxmem = 2\n"), nil, []string{"memory = 1, maxmem = 2", "Set both to the same value"}},
		{"timers", file("timers", "type = 'hvm'\nviridian = [ 'all' ]\n"), nil, []string{`viridian = [ "all", "!time_ref_count", "!reference_tsc", "!stimer", "!synic" ]`}},
		{"counter", file("counter", "type = 'hvm'\nviridian = 1\n"), nil, []string{`viridian = [ "defaults", "!time_ref_count" ]`}},
		{"device", file("device", "pci = [ '01:00.0' ]\n"), nil, []string{"a passthrough device (pci)"}},
		{"another file", file("another", "uuid = 'x'\n"), nil, []string{"was not started with this configuration", "--from"}},
		{"boots by itself", plain, func() func() {
			p.A.Host.StartAtBoot("db", "/etc/xen/auto/db")
			return func() { p.A.Host.StartAtBoot("db", "") }
		}, []string{"starts automatically when a boots", "rm /etc/xen/auto/db"}},
		{"no room", plain, change(p.B, func(m *hypervisor.Machine) { m.Free = 2 << 20 }), []string{"b has 2 MiB of free memory, and the copy of db needs 6"}},
		{"another Xen", plain, change(p.B, func(m *hypervisor.Machine) { m.Xen = "4.19.1" }), []string{"a has Xen 4.17.5 and b has 4.19.1"}},
		{"dom0's memory changes", plain, change(p.B, func(m *hypervisor.Machine) { m.Balloons = true }), []string{"b balloons dom0", "dom0_mem="}},
	} {
		after := func() {}
		if c.before != nil {
			after = c.before()
		}
		_, errs, code := holdfast(t, p.A.Socket, "protect", "db", "ft", "--from", c.config)
		require.Equal(t, exitRefused, code, c.name)
		for _, part := range append(c.want, "Refused, nothing was changed: ") {
			require.Contains(t, errs, part, c.name)
		}
		out, _, _ := holdfast(t, p.A.Socket, "status")
		require.Contains(t, out, "no VM is protected yet", c.name)
		after()
	}
	_, _, code := holdfast(t, p.A.Socket, "protect", "db", "ft", "--from", plain)
	require.Zero(t, code)
}

// TestRefusedLevel: a level that a VM of the pool cannot have is refused as it is for a new one.
func TestRefusedLevel(t *testing.T) { daemontest.Virtual(t, testRefusedLevel) }

func testRefusedLevel(t *testing.T) {
	p := daemontest.Start(t)
	config := filepath.Join(t.TempDir(), "db.cfg")
	require.NoError(t, os.WriteFile(config, []byte("name = 'db'\ntype = 'pv'\n"), 0o600))
	_, _, code := holdfast(t, p.A.Socket, "protect", "db", "ha", "--from", config, "--boot")
	require.Zero(t, code)
	_, errs, code := holdfast(t, p.B.Socket, "protect", "db", "ft")
	require.Equal(t, exitRefused, code)
	require.Contains(t, errs, "db is a PV guest")
}

// TestStatusTellsOfTheNeighbourhood: a wrong clock, other versions and a machine of another pool are told, and stop nobody.
func TestStatusTellsOfTheNeighbourhood(t *testing.T) {
	daemontest.Virtual(t, testStatusTellsOfTheNeighbourhood)
}

func testStatusTellsOfTheNeighbourhood(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Stop()
	p.B.Clock = func() time.Time { return time.Now().Add(-2 * time.Hour) }
	p.B.Host.Change(func(m *hypervisor.Machine) { m.Xen = "4.19.1" })
	p.B.Start()
	require.Contains(t, p.A.AwaitToDo("CLOCK_SKEW", "", "b").Text, "the clocks of a and b differ by 2h0m0s")
	require.Contains(t, p.B.AwaitToDo("CLOCK_SKEW", "", "a").Text, "the clocks of b and a differ by 2h0m0s")
	require.Contains(t, p.W.AwaitToDo("VERSIONS_DIFFER", "", "b").Text, "a has Xen 4.17.5 and b has 4.19.1")

	p.B.Stop()
	p.B.SetUpAnew()
	p.B.Start()
	require.Contains(t, p.A.AwaitToDo("STRANGER", "", "b").Text, "is not b: it belongs to another pool")
	out, _, code := holdfast(t, p.A.Socket, "events")
	require.Zero(t, code)
	require.Contains(t, out, "is not b: it belongs to another pool or was reinstalled.")
}

func TestMemberThatIsCatchingUpDeniesNoName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("web", "restart")
		p.DelayLinks(300 * time.Millisecond)
		c := p.Join("c")
		require.Contains(t, isRefused(t, c, "stop", "web"), "c has not caught up with the pool's log")
		p.DelayLinks(0)
		c.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
		require.Contains(t, isRefused(t, c, "stop", "mail"), "The pool has no VM mail.")
	})
}
