package transparent

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux/linuxtest"
	"holdfast/xen/dom0/hypercall"
)

// requireLasting expects an error that ends the attempts for a checkpoint.
func requireLasting(t *testing.T, err error, reason string) {
	t.Helper()
	require.ErrorContains(t, err, reason)
	require.NotErrorIs(t, err, ErrBusy)
	require.NotErrorIs(t, err, ErrDraining)
}

func TestKernelsThatCannotBeVerified(t *testing.T) {
	for reason, o := range map[string]options{
		"Linux 5.15":             {Options: linuxtest.Options{Release: "5.15.0"}},
		"Linux 6.0,":             {Options: linuxtest.Options{Release: "6.0.19"}},
		"Linux 6.13":             {Options: linuxtest.Options{Release: "6.13.1"}},
		"Linux 6.16":             {Options: linuxtest.Options{Release: "6.16.12"}},
		"Linux 7.4":              {Options: linuxtest.Options{Release: "7.4.0"}},
		"Linux 8.1":              {Options: linuxtest.Options{Release: "8.1.0"}},
		"fully preemptible":      {Options: linuxtest.Options{Release: "6.2.9"}, functions: []string{"preempt_schedule"}},
		"aux_timekeepers":        {Options: linux73, functions: []string{"ktime_get_aux"}},
		"BTF":                    {Options: linuxtest.Options{NoBTF: true}},
		"VMCOREINFO":             {Options: linuxtest.Options{NoVMCoreInfo: true}},
		"KALLSYMS_ALL":           {Options: linuxtest.Options{NoVariables: true}},
		"KASAN":                  {functions: []string{"kasan_report"}},
		"xen_sched_clock_offset": {functions: []string{"xen_sched_clock_offset"}}, // two symbols have that name
	} {
		requireLasting(t, protect(t, boot(o)).source.Ready(), reason)
	}
}

func TestGuestsThatFallBack(t *testing.T) {
	setNode := func(name, node string, value any) func(*guest) {
		return func(g *guest) { g.xen.store.set(g.xen.frontend(name)+"/"+node, value) }
	}
	for _, c := range []struct {
		reason string
		change func(g *guest)
	}{
		{"FIFO event channels", func(g *guest) { g.put("evtchn_ops", g.at["evtchn_ops_2l"]) }},
		{"version 1 of the grant table", func(g *guest) { g.put("gnttab_interface", g.at["gnttab_v2_ops"]) }},
		{"clocksource=tsc", func(g *guest) { g.put("xen_clock", g.Allocate(64)) }},
		{"clock variables", func(g *guest) { g.PutUint64(g.readBases()[7]+readBaseCycleLast, 1) }},
		{"clock variables", func(g *guest) { g.put("last_value", 1) }},
		{"emulated interrupt line", func(g *guest) { g.xen.params[0] = 1<<56 | 5 }},
		{"not an emulated line", func(g *guest) { g.xen.open(hypercall.PortPIRQ, 0, 0) }},
		{"leads to domain 9", func(g *guest) { g.xen.open(hypercall.PortInterdomain, 0, 9) }},
		{"pages of grants", func(g *guest) { g.put("nr_grant_frames", 1<<31) }},
		{"partly set up", func(g *guest) { g.PutUint64(g.perCPU(1, "cpu_control_block"), 0) }},
		{"claims to be vCPU 0", func(g *guest) { g.PutUint64(g.perCPU(1, "xen_vcpu_id"), 0) }},
		{"does not know its vCPU 1", func(g *guest) { g.put("nr_cpu_ids", 1) }},
		{"xenstore watches", func(g *guest) { g.PutUint64(g.watches[0], g.watches[0]) }},
		{`the device "9pfs/0"`, func(g *guest) { g.PutUint64(g.frontends[nic]+deviceNodename, g.newString("device/9pfs/0")) }},
		{"record of the device vif/0", func(g *guest) { g.PutUint64(g.frontends[nic]+deviceOtherend, g.newString("other")) }},
		{"record of the device vbd/51712", func(g *guest) { g.PutUint64(g.rings[blockRing][0].info+ringShared, g.rings[transmitRing][0].address) }},
		{"not in dom0's kernel", setNode(disk, "backend", "/local/domain/0/backend/qdisk/7/51712")},
		{"64-bit block protocol", setNode(disk, "protocol", "x86_32-abi")},
		{"no valid grant in rx-ring-ref", setNode(nic, "rx-ring-ref", 1)},
		{"too many queues", setNode(nic, "multi-queue-num-queues", 1<<30)},
		{"unexpected nodes", setNode(nic, "a@b", 1)},
		{"devices have changed", func(g *guest) { g.xen.addDevice("vif/1") }},
		{"shut down", func(g *guest) { g.xen.crashed = errors.New("panic") }},
		{"another kernel", func(g *guest) { g.registers.LSTAR += 2 << 20 }},
	} {
		p := protect(t, boot(options{vcpus: 2}))
		require.NoError(t, p.snapshot())
		c.change(p.guest)
		p.talkToStore()
		for range 2 {
			requireLasting(t, p.snapshot(), c.reason)
		}
	}
}

func TestNewTwinHasTheNewDevices(t *testing.T) {
	p := protect(t, boot(options{}))
	require.NoError(t, p.snapshot())
	p.xen.addDevice("vif/1")
	p.connect("vif/1")
	p.devices = append(p.devices, "vif/1")
	requireLasting(t, p.snapshot(), "devices have changed")
	p.source.NewTwin()
	s := p.failover(t)
	require.Equal(t, "4", s.store.tree(s.backend("vif/1"))["state"])
}

func TestDeviceThatIsConnectingDelaysTheCheckpoint(t *testing.T) {
	p := protect(t, boot(options{}))
	p.xen.store.set(p.xen.frontend(disk)+"/state", 3)
	require.ErrorIs(t, p.snapshot(), ErrBusy)
	p.xen.store.set(p.xen.frontend(disk)+"/state", 4)
	require.NoError(t, p.snapshot())
}

// A guest enables one without a word to Xen or xenstore.
func TestAuxiliaryClockIsRefusedWhileEnabled(t *testing.T) {
	p := protect(t, boot(options{Options: linux73, auxiliaryClocks: true}))
	require.NoError(t, p.snapshot())
	p.put("aux_timekeepers", 1<<3)
	for range 2 {
		requireLasting(t, p.snapshot(), "auxiliary clock")
	}
	p.put("aux_timekeepers", 0)
	require.NoError(t, p.snapshot())
}

func TestFullPreemptionIsRefusedInLinux61(t *testing.T) {
	p := protect(t, boot(options{Options: linux61}))
	p.put("preempt_dynamic_mode", 1)
	require.NoError(t, p.snapshot())
	p.put("preempt_dynamic_mode", 2)
	requireLasting(t, p.snapshot(), "fully preemptible")
}

// A kernel changes its clocksource without a word to Xen or xenstore.
func TestChangedClocksourceIsNoticed(t *testing.T) {
	p := protect(t, boot(options{}))
	require.NoError(t, p.snapshot())
	p.xen.pass(5e9)
	p.tscClock = true
	p.startClock()
	s, base := p.replicate(t), p.readBases()[0]+readBaseCycleLast
	before := p.get(base)
	s.resume(t, p.guest)
	require.Equal(t, before, p.get(base))
}
