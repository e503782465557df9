package daemon_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// TestGuestReboots: a guest that reboots itself is booted on its host. The other one does not go on with a checkpoint of before, and nobody is told that
// anything was lost.
func TestGuestReboots(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"restart", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := daemontest.Start(t)
			p.A.Protect("db", level)
			redundant := func(s *v1.StatusResponse) bool {
				return vmOf(s, "db").State == v1.VM_REDUNDANT && vmOf(s, "db").RunsOn == p.A.Name()
			}
			p.A.Await(redundant)
			guest, err := p.A.Host.Find("db")
			require.NoError(t, err)
			guest.(*memory.Domain).Reboot()
			require.Eventually(t, func() bool { return toldBy(t, p.A)["started "+p.A.Name()] == 1 }, 10*time.Second, 10*time.Millisecond)
			p.A.Await(redundant)
			for _, m := range []*daemontest.Member{p.A, p.B} {
				for _, wrong := range []string{"promoted", "state-lost", "fault-counted"} {
					require.Zero(t, toldBy(t, m)[wrong+" "+p.A.Name()]+toldBy(t, m)[wrong+" "+p.B.Name()]+toldBy(t, m)[wrong+" "], wrong)
				}
			}
			require.Equal(t, 1, toldBy(t, p.A)["rebooted "+p.A.Name()])
		})
	}
}
