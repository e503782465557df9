package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// A processor's features before and after two updates of its microcode.
const (
	withRTM    = "0:0:0:0:0:800:0:0:0:0:0:0"
	gainedSBPB = "0:0:0:0:0:800:0:0:0:0:0:8000000"
	lostRTM    = "0:0:0:0:0:0:0:0:0:0:0:0"
)

func rebootWithFeatures(m *daemontest.Member, features string) {
	m.PowerOff()
	m.Host.Change(func(machine *hypervisor.Machine) { machine.Features = features })
	m.PowerOn()
}

// destroyGuest ends db on a member, as a crash does.
func destroyGuest(t *testing.T, m *daemontest.Member) {
	domain, err := m.Host.Find("db")
	require.NoError(t, err)
	require.NoError(t, domain.Destroy(t.Context()))
}

// poolWithRTM returns a pool whose guest db was booted on a with that feature.
func poolWithRTM(t *testing.T, level string) *daemontest.Pool {
	p := daemontest.Start(t)
	rebootWithFeatures(p.A, withRTM)
	rebootWithFeatures(p.B, withRTM)
	time.Sleep(10 * time.Second)
	protectOnA(p, "db", level, "")
	return p
}

func TestGainedCPUFeatureRebootsNoGuest(t *testing.T) {
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := poolWithRTM(t, level)
			var count uint64
			counted(t, p, &count)
			rebootWithFeatures(p.B, gainedSBPB)
			time.Sleep(10 * time.Second)
			require.Contains(t, succeeds(t, p.W, "maintain", "a", "--dry-run"), "migrate live, with a brief pause: db.")
			succeeds(t, p.W, "maintain", "a")
			succeeds(t, p.W, "resume", "a")

			// The guest has not got the new feature, which a new daemon knows too.
			p.B.Stop()
			p.B.Start()
			time.Sleep(10 * time.Second)
			awaitRedundantOn(p, "db", "b")
			succeeds(t, p.W, "protect", "db", "ft")
			require.Nil(t, daemontest.FindToDo(p.W.Status(), "UNFIT_FOR_FT", "", ""))
			succeeds(t, p.W, "protect", "db", level)
			succeeds(t, p.W, "migrate", "db", "--live", "--when-ready")
			counted(t, p, &count)

			// It gets it when it boots there.
			succeeds(t, p.W, "migrate", "db", "--live", "--when-ready")
			succeeds(t, p.W, "stop", "db")
			succeeds(t, p.W, "start", "db")
			time.Sleep(10 * time.Second)
			require.Contains(t, isRefused(t, p.W, "migrate", "db", "--live"), "the processor of a lacks sbpb")
		})
	}
}

func TestLostCPUFeature(t *testing.T) {
	const why = "the processor of b lacks rtm"
	start := func(t *testing.T, level string) *daemontest.Pool {
		p := poolWithRTM(t, level)
		rebootWithFeatures(p.B, lostRTM)
		time.Sleep(10 * time.Second)
		return p
	}
	daemontest.RunVirtual(t, "ft is not redundant", func(t *testing.T) {
		p := start(t, "ft")
		for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
			require.Contains(t, m.AwaitToDo("UNFIT_FOR_FT", "db", "").Text, why)
			_, _, code := holdfast(t, m.Socket, "status")
			require.NotZero(t, code)
		}
		rebootWithFeatures(p.B, withRTM)
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	})
	daemontest.RunVirtual(t, "ft is not moved", func(t *testing.T) {
		p := start(t, "ft")
		for _, command := range [][]string{{"maintain", "a"}, {"migrate", "db"}} {
			require.Contains(t, isRefused(t, p.W, command...), why)
			require.Contains(t, isRefused(t, p.W, append(command, "--dry-run")...), why)
		}
		require.Contains(t, succeeds(t, p.A, "maintain", "--until-boot", "--dry-run"), "shut down until the host has booted: db.")
		succeeds(t, p.A, "maintain", "--until-boot")
		require.Equal(t, v1.VM_OFF, find(p.A.Status(), "db").State)
	})
	daemontest.RunVirtual(t, "an evacuation that waits for the host", func(t *testing.T) {
		p := poolWithRTM(t, "ft")
		p.B.PowerOff()
		p.A.Await(stateOfVM("db", v1.VM_ONE_COPY, "a"))
		succeeds(t, p.A, "maintain", "a", "--no-wait")
		p.B.Host.Change(func(machine *hypervisor.Machine) { machine.Features = lostRTM })
		p.B.PowerOn()
		time.Sleep(time.Minute)
		require.Equal(t, "a", find(p.W.Status(), "db").RunsOn)
		rebootWithFeatures(p.B, withRTM)
		awaitRedundantOn(p, "db", "b")
	})
	for name, fail := range map[string]func(*testing.T, *daemontest.Member){
		"host":  func(_ *testing.T, m *daemontest.Member) { m.PowerOff() },
		"guest": destroyGuest,
	} {
		daemontest.RunVirtual(t, "a failed "+name+" causes a boot", func(t *testing.T) {
			p := start(t, "ft")
			require.Contains(t, p.W.AwaitToDo("UNFIT_FOR_FT", "db", "").Text, "so a failover would reboot db")
			awaitEvent(t, p.B, "The processor of b lacks rtm, which db was given.")
			fail(t, p.A)
			awaitEvent(t, p.B, "db has to reboot despite its level")
			awaitEvent(t, p.W, "db was booted on b.")
			for _, m := range []*daemontest.Member{p.B, p.W} {
				require.NotContains(t, succeeds(t, m, "events"), "resumed")
			}
			counted(t, p, new(uint64))
		})
	}
	daemontest.RunVirtual(t, "ha stays redundant", func(t *testing.T) {
		p := start(t, "ha")
		succeeds(t, p.W, "status")
		require.Contains(t, succeeds(t, p.W, "migrate", "db", "--dry-run"), "db cannot migrate live, because "+why)
		require.Contains(t, isRefused(t, p.W, "protect", "db", "ft"), why)
	})
}

// The guest has a feature that neither host gives to new guests, and b does not tell what it has besides. Only the twin finds out.
func TestHandOverIsDeclinedWithoutACPUFeature(t *testing.T) {
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := poolWithRTM(t, "ha")
			p.A.Stop()
			p.A.Host.Change(func(machine *hypervisor.Machine) { machine.Features = lostRTM })
			p.A.Start()
			time.Sleep(10 * time.Second)
			rebootWithFeatures(p.B, lostRTM)
			time.Sleep(10 * time.Second)
			succeeds(t, p.W, "protect", "db", level)
			var count uint64
			counted(t, p, &count)

			_, _, code := holdfast(t, p.W.Socket, "migrate", "db", "--live")
			require.NotZero(t, code)
			awaitEvent(t, p.B, "The processor of b lacks rtm, which db was given.")
			counted(t, p, &count)
			require.Equal(t, "a", find(p.W.Status(), "db").RunsOn)
			require.NotContains(t, succeeds(t, p.A, "events"), "db was booted on b")
		})
	}
}
