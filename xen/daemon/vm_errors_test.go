package daemon_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// A daemon that ends by itself fails each of these tests when it is stopped.

// always is how often an operation fails that stays broken.
const always = 1 << 30

// poolWithBystander protects db, with a disk, on a. The guest web runs beside it at level none: it uses neither a twin nor marks, so that injected errors
// meet db, and it must go on in its own domain whatever happens.
func poolWithBystander(t *testing.T, level string) *daemontest.Pool {
	p := daemontest.Start(t)
	p.A.Protect("web", "none")
	answers(t, p, "web")
	p.A.Host.GiveDisks(p.A.Disk)
	p.B.Host.GiveDisks(p.B.Disk)
	p.A.ProtectDisk("db", level, 1<<20)
	awaitRedundant(p.A, "db")
	awaitRedundant(p.B, "db")
	return p
}

func awaitRedundant(m *daemontest.Member, name string) {
	m.Await(func(s *v1.StatusResponse) bool { return vmOf(s, name).GetState() == v1.VM_REDUNDANT })
}

func countOf(t *testing.T, p *daemontest.Pool, name string) uint64 {
	t.Helper()
	answers(t, p, name)
	n, err := p.Network.Count(t.Context(), name)
	require.NoError(t, err)
	return n
}

// TestTwinThatTakesNoCheckpoint: the guest keeps running, and gets another twin to which it can fail over.
func TestTwinThatTakesNoCheckpoint(t *testing.T) {
	t.Parallel()
	for _, op := range []memory.Operation{memory.Writing, memory.Configuring} {
		daemontest.RunVirtual(t, string(op), func(t *testing.T) {
			p := poolWithBystander(t, "ft")
			guest, twin := p.A.Host.Guest("db"), p.B.Host.Guest("db")
			p.B.Host.Fail(op, 1)
			answers(t, p, "db")
			require.Contains(t, awaitEventText(t, p.B, "twin-failed"), memory.ErrTold.Error())
			answers(t, p, "db")
			awaitRedundant(p.A, "db")
			require.Same(t, guest, p.A.Host.Guest("db"))
			require.NotSame(t, twin, p.B.Host.Guest("db"))
			answers(t, p, "web")

			before := countOf(t, p, "db")
			p.A.PowerOff()
			require.Greater(t, countOf(t, p, "db"), before)
			require.Empty(t, p.Network.Complaints())
		})
	}
}

// TestTwinThatNeverFits: status names the reason, and the guest is served meanwhile.
func TestTwinThatNeverFits(t *testing.T) { daemontest.Virtual(t, testTwinThatNeverFits) }

func testTwinThatNeverFits(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Host.Fail(memory.Configuring, always)
	p.A.Protect("db", "ft")
	awaitEventText(t, p.B, "twin-failed")
	require.Contains(t, p.B.AwaitToDo("COPY_UNUSABLE", "db", "b").Text, "does not take a checkpoint: "+memory.ErrTold.Error())
	answers(t, p, "db")
	p.B.Host.Fail(memory.Configuring, 0)
	p.A.Await(oneRedundantVM)
}

// TestVoidTwinIsNeverActivated: the primary loses power just as the twin fails to take an acknowledged checkpoint. The VM boots, and not from the twin (R3).
func TestVoidTwinIsNeverActivated(t *testing.T) { daemontest.Virtual(t, testVoidTwinIsNeverActivated) }

func testVoidTwinIsNeverActivated(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(oneRedundantVM)
	p.B.Await(oneRedundantVM)
	require.NoError(t, <-halt(t, p.B, api.StageSealed))
	p.B.Host.Fail(memory.Configuring, 1)
	p.B.Host.Fail(memory.Loading, 1)
	p.A.PowerOff()
	_, err := daemontest.Client(p.B.Socket).GoOn(t.Context(), connect.NewRequest(&v1.GoOnRequest{}))
	require.NoError(t, err)
	awaitEventText(t, p.B, "twin-failed")
	p.A.PowerOn()
	answers(t, p, "db")
	require.Equal(t, 1, p.B.Host.Failing(memory.Loading))
	require.Zero(t, toldBy(t, p.B)["decided b"], "b did not offer to go on from memory")
	p.A.Await(oneRedundantVM)
}

// TestTwinThatDoesNotWake: the VM boots on the twin's host, and the other guest there goes on.
func TestTwinThatDoesNotWake(t *testing.T) { daemontest.Virtual(t, testTwinThatDoesNotWake) }

func testTwinThatDoesNotWake(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Protect("web", "none")
	p.A.ProtectDisk("db", "ft", 1<<20)
	awaitRedundant(p.A, "db")
	awaitRedundant(p.B, "db")
	twin, web := p.B.Host.Guest("db"), p.B.Host.Guest("web")
	p.B.Host.Fail(memory.Loading, always)
	p.A.PowerOff()
	require.Contains(t, awaitEventText(t, p.B, "twin-failed"), "does not resume")
	answers(t, p, "db")
	require.NotSame(t, twin, p.B.Host.Guest("db"))
	require.Same(t, web, p.B.Host.Guest("web"))
	answers(t, p, "web")
}

// TestPlugThatFailsOnce: the guest keeps running and becomes redundant again.
func TestPlugThatFailsOnce(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		for _, op := range []memory.Operation{memory.Marking, memory.Releasing} {
			daemontest.RunVirtual(t, level+"/"+string(op), func(t *testing.T) {
				p := daemontest.Start(t)
				p.A.Protect("db", level)
				p.A.Await(oneRedundantVM)
				guest, before := p.A.Host.Guest("db"), countOf(t, p, "db")
				p.A.Host.Fail(op, 1)
				require.Greater(t, countOf(t, p, "db"), before)
				require.Zero(t, p.A.Host.Failing(op))
				p.A.Await(oneRedundantVM)
				answers(t, p, "db")
				require.Same(t, guest, p.A.Host.Guest("db"))
				require.Empty(t, p.Network.Complaints())
			})
		}
	}
}

// TestPlugThatWasBypassed: the VM is resynced each time, and keeps running, because its plug could be put back.
func TestPlugThatWasBypassed(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := daemontest.Start(t)
			p.A.Protect("db", level)
			guest := p.A.Host.Guest("db")
			for range 2 {
				awaitRedundant(p.A, "db")
				p.A.Host.Fail(memory.Bypassing, 1)
				require.Eventually(t, func() bool { return vmOf(p.A.Status(), "db").State != v1.VM_REDUNDANT }, time.Minute, time.Millisecond)
			}
			require.Contains(t, awaitEventText(t, p.A, "plug-failed"), "output may have left early")
			awaitRedundant(p.A, "db")
			answers(t, p, "db")
			require.Same(t, guest, p.A.Host.Guest("db"))
			require.Empty(t, p.Network.Complaints())
		})
	}
}

// TestPlugThatStaysBroken: the guest is ended, and goes on at its other host with all that it has told its clients.
func TestPlugThatStaysBroken(t *testing.T) { daemontest.Virtual(t, testPlugThatStaysBroken) }

func testPlugThatStaysBroken(t *testing.T) {
	p := poolWithBystander(t, "ft")
	web, before := p.A.Host.Guest("web"), countOf(t, p, "db")
	for _, op := range []memory.Operation{memory.Shutting, memory.Holding, memory.Releasing} {
		p.A.Host.Fail(op, always)
	}
	require.Contains(t, awaitEventText(t, p.A, "aborted"), "db was destroyed")
	p.B.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").RunsOn == "b" })
	require.Greater(t, countOf(t, p, "db"), before)
	require.Same(t, web, p.A.Host.Guest("web"))
	answers(t, p, "web")
	require.Empty(t, p.Network.Complaints())
}

// TestPlugThatNeverOpens: a guest whose output cannot be let go is not left mute, but booted again.
func TestPlugThatNeverOpens(t *testing.T) { daemontest.Virtual(t, testPlugThatNeverOpens) }

func testPlugThatNeverOpens(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	p.A.Await(oneRedundantVM)
	guest := p.A.Host.Guest("db")
	p.A.Host.Fail(memory.Passing, 2)
	p.B.PowerOff()
	awaitEventText(t, p.A, "plug-failed")
	awaitEventText(t, p.A, "aborted")
	answers(t, p, "db")
	require.NotSame(t, guest, p.A.Host.Guest("db"))
}

// TestDaemonStartsWithoutOneGuestsPlug: that guest is ended and recovered, and the other one is taken over.
func TestDaemonStartsWithoutOneGuestsPlug(t *testing.T) {
	daemontest.Virtual(t, testDaemonStartsWithoutOneGuestsPlug)
}

func testDaemonStartsWithoutOneGuestsPlug(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Protect("web", "none")
	awaitRedundant(p.A, "db")
	web, before := p.A.Host.Guest("web"), countOf(t, p, "db")
	p.A.Stop()
	p.A.Host.Fail(memory.Plugging, 3)
	p.A.Start()
	require.Contains(t, awaitEventText(t, p.A, "aborted"), "db was destroyed")
	require.Greater(t, countOf(t, p, "db"), before)
	answers(t, p, "web")
	require.Same(t, web, p.A.Host.Guest("web"))
	require.Empty(t, p.Network.Complaints())
}

// reluctantWay fails so often to lead a guest to its mirrored disk.
type reluctantWay struct {
	*notedWay
	failures atomic.Int32
}

func (w *reluctantWay) Interpose(d hypervisor.ServedDisk, to string) error {
	if w.failures.Add(-1) >= 0 {
		return errors.New("the device is busy")
	}
	return w.notedWay.Interpose(d, to)
}

// TestGuestThatCannotBeLedToItsMirror: it is tried again, and at last the guest is booted on the mirrored disk. It is never redundant beside the mirror.
func TestGuestThatCannotBeLedToItsMirror(t *testing.T) {
	t.Parallel()
	for name, failures := range map[string]int32{"once": 1, "always": always} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := daemontest.Start(t)
			way := &reluctantWay{notedWay: noteWay(p.A)}
			way.failures.Store(failures)
			restartWith(p.A, func() { p.A.Attacher = way })
			p.A.ProtectDisk("db", "ha", 1<<20)
			p.A.Await(oneRedundantVM)
			bypassed, err := way.Bypassed(hypervisor.ServedDisk{Own: p.A.Image("db")})
			require.NoError(t, err)
			booted := p.A.Host.Config("db") != ""
			require.Equal(t, failures == always, booted)
			require.True(t, booted || !bypassed)
			answers(t, p, "db")
		})
	}
}
