package netdev

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink/nl"
)

func TestRangesOfTheKernel(t *testing.T) {
	entry := func(id, flags uint16) []byte { return (&nl.BridgeVlanInfo{Vid: id, Flags: flags}).Serialize() }
	set := members([][]byte{
		entry(10, nl.BRIDGE_VLAN_INFO_PVID|nl.BRIDGE_VLAN_INFO_UNTAGGED),
		entry(20, nl.BRIDGE_VLAN_INFO_RANGE_BEGIN), entry(23, nl.BRIDGE_VLAN_INFO_RANGE_END),
		entry(30, nl.BRIDGE_VLAN_INFO_UNTAGGED),
	})
	require.Equal(t, "10p/20-23/30u", set.String())
}
