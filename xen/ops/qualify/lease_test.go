package qualify

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/testbed/memory"
)

func TestSlowReleaseLeavesTheNextRunItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.Open(t)
		nodetest.Run(t, n)
		s := &Service{node: n, cfg: Config{Hypervisor: new(memory.Network).NewHost(), State: t.TempDir()}}
		require.NoError(t, s.hold("first"))

		s.files.Lock()
		released := make(chan error)
		go func() {
			_, err := s.release(t.Context(), &none{})
			released <- err
		}()
		time.Sleep(leaseTime + time.Second)
		require.NoError(t, s.hold("second"))
		s.files.Unlock()
		require.NoError(t, <-released)

		require.True(t, s.held())
		require.ErrorContains(t, s.hold("first"), "has ended")
		require.ErrorContains(t, s.hold("third"), "another qualification is running")
	})
}
