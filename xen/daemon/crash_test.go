package daemon_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// The failure of the capture reaches the daemon before the news of the guest's end.
func TestGuestThatIsDestroyedAtACaptureKeepsItsMemory(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		var armed atomic.Bool
		p.A.Stop()
		p.A.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectCapture && armed.Swap(false) {
				destroyed := make(chan error) // the hook runs in the loop, where a hypervisor must not be called
				go func() { destroyed <- p.A.Host.Guest("db").Destroy(context.Background()) }()
				assert.NoError(t, <-destroyed)
			}
		}
		p.A.Start()
		redundantOn := func(host string) {
			p.B.Await(func(s *v1.StatusResponse) bool {
				return s.Redundant && len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT && s.Vms[0].RunsOn == host
			})
		}
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		p.A.Protect("db", "ft")
		redundantOn("a")
		for i := range uint64(20) {
			armed.Store(i == 10)
			count, err := p.Network.Count(t.Context(), "db")
			require.NoError(t, err)
			require.Greater(t, count, i, "the guest was booted")
		}
		redundantOn("b")
	})
}
