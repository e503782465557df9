package plug

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/netns"
)

// TestQueueWithoutPlugGetsOne: a queue that an earlier attempt left without its plug, for want of a module or of time, gets it now. Without it the
// guest would speak freely, or not at all.
func TestQueueWithoutPlugGetsOne(t *testing.T) {
	netns.Need(t)
	host := netns.Host(t, "hf-plug")
	netns.Sh(t, `
ip -n hf-plug link add vif7.0 type veth peer name guest
ip -n hf-plug link add hf7.0 type ifb`)
	host(func() {
		p, err := Insert("vif7.0", net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 7})
		if err != nil {
			require.ErrorContains(t, err, "sch_plug") // this kernel has none
			return
		}
		require.NoError(t, p.Hold())
		require.NoError(t, p.Remove())
	})
}
