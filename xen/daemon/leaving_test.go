package daemon_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// TestGuestThatWasBeingEndedIsEnded: a daemon that died while it ended a guest may have taken the guest's disks away. The next life ends what is left of it,
// also if the VM is to run there.
func TestGuestThatWasBeingEndedIsEnded(t *testing.T) {
	daemontest.Virtual(t, testGuestThatWasBeingEndedIsEnded)
}

func testGuestThatWasBeingEndedIsEnded(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.A.Stop()
	all, err := p.A.Host.Remembered()
	require.NoError(t, err)
	old := all[0].Domain
	all[0].Role = hypervisor.Leaving
	require.NoError(t, old.Remember(all[0].Memory))
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	ending, err := old.State()
	require.NoError(t, err)
	require.NotEqual(t, hypervisor.Alive, ending)
	answers(t, p, "db")
	require.Empty(t, p.Network.Complaints())
}
