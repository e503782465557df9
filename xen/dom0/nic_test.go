package dom0

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/network/plug"
)

// TestUnpluggedCard: a guest with Xen's drivers puts its emulated NIC away when it starts. That is no error, and that one of Xen's kind is missing is.
func TestUnpluggedCard(t *testing.T) {
	way := hypervisor.Tunnel{VM: 1, Here: netip.MustParseAddr("127.0.0.1"), There: netip.MustParseAddr("127.0.0.2")}
	emulated := nicHandle{Plug: &plug.Plug{}, end: "vif32000.0" + emulatedNIC, number: "0"}
	require.NoError(t, emulated.Announce())
	require.NoError(t, emulated.Lead(way))
	other := nicHandle{Plug: &plug.Plug{}, end: "vif32000.0", number: "0"}
	require.Error(t, other.Announce())
	require.Error(t, other.Lead(way))
}
