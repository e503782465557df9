package guest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

type cachedDomain struct {
	hypervisor.Domain
	bypassed bool
}

func (d *cachedDomain) BypassHostCache() error {
	d.bypassed = true
	return nil
}

// A guest that can still run must keep the cache, because its DMA fails without it.
func TestCacheIsWrittenBackOnlyAfterAShutdown(t *testing.T) {
	for state, want := range map[hypervisor.Ending]bool{
		hypervisor.Alive: false, hypervisor.Suspended: false, hypervisor.PoweredOff: true, hypervisor.Rebooted: true,
	} {
		var d cachedDomain
		require.NoError(t, writeBackIfShutDown(&d, state))
		require.Equal(t, want, d.bypassed, state)
	}
}
