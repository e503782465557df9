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

// TestTwinThatWakesLateHasItsDisk: a twin that could not be woken at first goes on a little later, and its disk with it.
func TestTwinThatWakesLateHasItsDisk(t *testing.T) {
	daemontest.Virtual(t, testTwinThatWakesLateHasItsDisk)
}

func testTwinThatWakesLateHasItsDisk(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Host.GiveDisks(p.A.Disk)
	p.B.Host.GiveDisks(p.B.Disk)
	p.A.ProtectDisk("db", "ft", 8<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	before, err := p.Network.Count(ctx, "db")
	require.NoError(t, err)
	p.B.Host.Fail(memory.Loading, 1)
	p.A.PowerOff()
	after, err := p.Network.Count(ctx, "db")
	require.NoError(t, err)
	require.Greater(t, after, before)
	require.Zero(t, p.B.Host.Failing(memory.Loading))
}

// TestTwinThatIsGoneIsMadeAnew: a twin that ended while nothing came for it does not keep its guest from having a copy again.
func TestTwinThatIsGoneIsMadeAnew(t *testing.T) { daemontest.Virtual(t, testTwinThatIsGoneIsMadeAnew) }

func testTwinThatIsGoneIsMadeAnew(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.A.Await(redundant)
	twin, err := p.B.Host.Find("db")
	require.NoError(t, err)
	require.NotNil(t, twin)
	p.A.Stop()
	require.NoError(t, twin.Destroy(t.Context()))
	p.A.Start()
	require.Eventually(t, func() bool {
		another, err := p.B.Host.Find("db")
		return err == nil && another != nil && redundant(p.A.Status())
	}, 20*time.Second, 10*time.Millisecond)
}

// TestDaemonThatCannotStartEnds: so it does although somebody brings a copy meanwhile, and the next life has it.
func TestDaemonThatCannotStartEnds(t *testing.T) {
	daemontest.Virtual(t, testDaemonThatCannotStartEnds)
}

func testDaemonThatCannotStartEnds(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.A.Await(redundant)
	p.B.Stop()
	p.B.Host.Fail(memory.Telling, 1)
	require.ErrorIs(t, p.B.Fails(), memory.ErrTold)
	p.B.Start()
	p.A.Await(redundant)
}
