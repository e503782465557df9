package transparent

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux/linuxtest"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

func TestFailoverRebuildsTheSetup(t *testing.T) {
	for name, o := range map[string]options{
		"one vCPU":                        {},
		"no devices":                      {devices: []string{}},
		"two vCPUs, queues and gaps":      {vcpus: 2, queues: 3, ringOrder: 2, gap: 3, devices: []string{nic, "vif/1", disk, keyboard}},
		"Linux 6.12 with upcall vectors":  {Options: linuxtest.Options{Release: "6.12.9", FiveLevels: true}, vcpus: 2, upcall: true},
		"Linux 6.18":                      {Options: linux618, vcpus: 2},
		"Linux 7.3":                       {Options: linux73, vcpus: 2, upcall: true, auxiliaryClocks: true},
		"ports in a second page":          {gap: 1100},
		"more watches than fit a ring":    {extraWatches: 100},
		"shared info in the stub's pages": {sharedInfo: 0x23},
		"TSC clocksource":                 {tscClock: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := boot(o)
				g.grants = 510 // the next ones reach into the table's second page
				for _, flags := range []uint32{0, grantReadOnly, grantReadOnly | grantReading, grantReading | grantWriting} {
					g.grant(g.Allocate(state.PageBytes), flags)
				}
				for range 2 { // a guest that has resumed in a twin can be protected again
					g.xen.pass(5e9)
					g.tick()
					copy(g.xen.page(consoleFrame)[3072:], words(11, 13, 1<<32-9, 1<<32-2))
					from := g.xen
					to := protect(t, g).failover(t).domain
					requireSameEvents(t, g, from, to)
					requireSameGrants(t, from, to)
					requireSameDevices(t, g, from, to)
					requireSameMemory(t, g, from, to)
					require.Equal(t, words(11, 11, 1<<32-2, 1<<32-2), to.page(consoleFrame)[3072:3088], "console indices")
					require.Greater(t, to.watchdogs[0], 50*365*24*time.Hour, "a guest without a watchdog never pings timer 1")
					require.Zero(t, to.watchdogs[1], "it may still start one")
					newConsumers(g).drain(t)
				}
			})
		})
	}
}

func requireSameEvents(t *testing.T, g *guest, from, to *domain) {
	require.Equal(t, from.registered, to.registered)
	want, _ := from.Ports(from.id, nil)
	require.Equal(t, want, g.openPorts())
	for _, p := range want {
		require.Equal(t, from.ports[p.Number].priority, to.ports[p.Number].priority, "priority of %v", p)
		require.Equal(t, isTimer(p) || p.Kind == hypercall.PortInterdomain, to.event(p.Number).has(eventPending), "is %v pending?", p)
	}
	for n := range uint32(2048) {
		require.Equal(t, from.event(n).has(eventMasked), to.event(n).has(eventMasked), "is port %d masked?", n)
	}
	c, err := parseContext(to.context)
	require.NoError(t, err)
	require.Len(t, c.cpus, g.vcpus)
	for id, v := range c.cpus {
		require.Equal(t, g.cpus[id].rip, v.get(cpuRIP))
		require.EqualValues(t, 1, to.at(to.vcpus[id].info)[0], "evtchn_upcall_pending")
		require.Equal(t, g.upcall, order.Uint32(c.lapics[id][0x270:]) == 1<<(0xf3-0xe0), "is the upcall vector requested?")
	}
}

// requireSameGrants expects a grant to be in use only if the twin's own backend has mapped it: the guest could never revoke another.
func requireSameGrants(t *testing.T, from, to *domain) {
	require.EqualValues(t, to.id, order.Uint16(to.grant(1)[2:]), "a reserved grant is the toolstack's")
	for ref := uint32(8); ref < 1024; ref++ {
		want := bytes.Clone(from.grant(ref))
		if ref >= 510 {
			want[0] &^= grantReading | grantWriting
		}
		require.Equal(t, want, to.grant(ref), "grant %d", ref)
	}
}

func requireSameDevices(t *testing.T, g *guest, from, to *domain) {
	for name, device := range g.frontends {
		want := from.store.tree(from.frontend(name))
		want["backend"] = to.backend(name)
		require.Equal(t, want, to.store.tree(to.frontend(name)))

		backend, path := to.store.tree(to.backend(name)), g.string(g.get(device+deviceOtherend))
		require.Equal(t, "4", backend["state"])
		require.Equal(t, readByFrontends(backend), to.store.tree(fmt.Sprintf("/local/domain/%d/%s", to.id, path)), "what the driver takes for its backend")
		require.Equal(t, path+"/state", g.string(g.get(device+deviceWatch+watchNode)))
	}
	var watches []watch
	for _, address := range g.watches {
		watches = append(watches, watch{g.string(g.get(address + watchNode)), fmt.Sprintf("%X", address)})
	}
	require.ElementsMatch(t, watches, to.watches)
	_, idle := storePosition(to.page(storeFrame))
	require.True(t, idle && len(to.unsent) == 0, "the guest would get a reply that it has not asked for")
}

// requireSameMemory lists all that a failover may change in a guest's RAM.
func requireSameMemory(t *testing.T, g *guest, from, to *domain) {
	may := map[uint64]int{g.at["xen_sched_clock_offset"]: 8, g.at["last_value"]: 8, g.at["watchdog_reset_pending"]: 4}
	for _, sequence := range []string{"tk_core", "tk_fast_mono", "tk_fast_raw"} {
		may[g.at[sequence]] = 4
	}
	for _, base := range g.readBases() {
		if !g.tscClock {
			may[base+readBaseCycleLast] = 8
		}
	}
	for cpu := range g.cpus {
		may[g.perCPU(cpu, "xen_vcpu_info")], may[g.get(g.perCPU(cpu, "cpu_control_block"))] = 64, 72
		may[g.perCPU(cpu, "xen_runstate")], may[g.perCPU(cpu, "old_runstate_time")] = 48, 32
	}
	for _, p := range g.openPorts() {
		may[g.get(g.at["event_array"]+uint64(p.Number/1024*8))+uint64(p.Number%1024*4)] = 4
	}
	for name, device := range g.frontends {
		may[g.get(device+deviceOtherend)], may[g.get(device+deviceWatch+watchNode)] = len(from.backend(name)), len(from.backend(name))+6
	}
	want := bytes.Clone(from.ram)
	for address, size := range may {
		copy(want[g.Physical(address):], g.Bytes(address, size))
	}
	for at := 0; !bytes.Equal(want, to.ram); at += 8 {
		for bytes.Equal(want[at:at+8], to.ram[at:at+8]) {
			at += 8
		}
		require.Equal(t, want[at:at+8], to.ram[at:at+8], "RAM at %#x", at)
	}
}

// The model interprets the stub's machine code, and knows only its own vendor's instruction for a hypercall.
func TestStubRunsOnEachVendor(t *testing.T) {
	for _, vendor := range []string{"GenuineIntel", "AuthenticAMD", "HygonGenuine"} {
		p := protect(t, boot(options{}))
		s := p.replicate(t)
		s.vendor = vendor
		s.resume(t, p.guest)
	}
}

func TestWatchThatXenstoredRefusesIsLeftOut(t *testing.T) {
	g := boot(options{})
	g.addWatch(g.Allocate(watchBytes), "no valid path", "shutdown_handler")
	require.Len(t, protect(t, g).failover(t).watches, len(g.watches)-1)
}

func TestCheckRefusesWhatTheTwinCannotResume(t *testing.T) {
	p := protect(t, boot(options{queues: 2, ringOrder: 1, gap: 1}))
	remove := func(s secondary, path string) { require.NoError(t, s.store.Remove(path)) }
	for _, c := range []struct {
		reason string
		change func(s secondary)
	}{
		{"multi-queue-num-queues 2, and this host's backend allows 1", func(s secondary) { s.store.set(s.backend(nic)+"/multi-queue-max-queues", 1) }},
		{"ring-page-order 1, and this host's backend allows 0", func(s secondary) { remove(s, s.backend(disk)+"/max-ring-page-order") }},
		{"no device vif/0", func(s secondary) { remove(s, s.frontend(nic)) }},
		{"no device vbd/51712", func(s secondary) {
			s.store.set(s.frontend(disk)+"/backend", "/local/domain/0/backend/qdisk/1007/51712")
		}},
		{"xenstore and the console", func(s secondary) { s.params[18] = 3 }},
		{"uses its event channel 3", func(s secondary) { s.open(hypercall.PortXen, 0, 0) }},
		{"later release", func(s secondary) { s.machine.Transparent[0]++ }},
		{"damaged", func(s secondary) { s.machine.Transparent = s.machine.Transparent[:len(s.machine.Transparent)-1] }},
		{"damaged", func(s secondary) { s.machine.Transparent = s.machine.Transparent[:100] }},
		{"damaged", func(s secondary) { s.machine.Transparent = nil }},
		{"damaged", func(s secondary) { replace(s, `"vif/0"`, `"../.."`) }},
		{"damaged", func(s secondary) { replace(s, `"protocol"`, `"../state"`) }},
	} {
		s := p.replicate(t)
		c.change(s)
		err := s.target.Check(s.machine)
		require.ErrorIs(t, err, hypervisor.ErrNotTransparent, c.reason)
		require.ErrorContains(t, err, c.reason)

		nodes := maps.Clone(s.store.nodes)
		_, err = s.target.Restore(s.machine)
		require.ErrorContains(t, err, c.reason)
		require.Equal(t, nodes, s.store.nodes)
	}
}

func replace(s secondary, old, with string) {
	s.machine.Transparent = bytes.Replace(s.machine.Transparent, []byte(old), []byte(with), 1)
}

func TestTwinFollowsTheSetup(t *testing.T) {
	p := protect(t, boot(options{}))
	first := p.replicate(t)
	require.NoError(t, first.target.Check(first.machine))

	ipi := p.xen.open(hypercall.PortIPI, 0, 0)
	require.NoError(t, p.snapshot())
	p.addWatch(p.Allocate(watchBytes), "memory/target", "shutdown_handler")
	next := p.replicate(t)
	first.ram, first.machine = next.ram, next.machine
	require.NoError(t, first.target.Check(first.machine))
	first.resume(t, p.guest)
	require.Equal(t, hypercall.PortIPI, first.ports[ipi].Kind)
	require.True(t, slices.ContainsFunc(first.watches, func(w watch) bool { return w.Path == "memory/target" }))
}

func TestFailedRestoreLeavesTheTwinPaused(t *testing.T) {
	for reason, change := range map[string]func(s secondary){
		"vCPU 1: no such file":   func(s secondary) { s.vcpus = s.vcpus[:1] },
		"has refused to connect": func(s secondary) { s.store.set(s.backend(disk)+"/state", 6) },
		"does not connect":       func(s secondary) { s.store.set(s.backend(nic)+"/state", 1) },
		"does not make":          func(s secondary) { s.pauses = 100 },
		"quota":                  func(s secondary) { s.store.broken = errors.New("quota") },
		"context is damaged":     func(s secondary) { s.machine.Context = s.machine.Context[:500] },
	} {
		synctest.Test(t, func(t *testing.T) {
			p := protect(t, boot(options{vcpus: 2}))
			s := p.replicate(t)
			change(s)
			_, err := s.target.Restore(s.machine)
			require.ErrorContains(t, err, reason)
			require.Positive(t, s.pauses, reason)
			require.True(t, bytes.Equal(p.Memory[:1<<20], s.ram[:1<<20]), "the stub has kept its pages")
		})
	}
}
