package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestRenameBridges(t *testing.T) {
	stored := hypervisor.Definition{Config: "vif = [ 'mac=00:16:3e:00:00:01', 'bridge=lan,vlan=7', 'bridge=dmz' ]"}
	spec, err := XL(nil).Parse(XL(nil).RenameBridges(stored, map[string]string{"xenbr0": "lan", "lan": "xenbr0"}))
	require.NoError(t, err)
	require.Equal(t, []NIC{{MAC: "00:16:3e:00:00:01", Bridge: "lan"}, {ID: 1, Bridge: "xenbr0", VLAN: "7"}, {ID: 2, Bridge: "dmz"}}, spec.NICs)
	require.Equal(t, stored, XL(nil).RenameBridges(stored, map[string]string{"other": "br1"}))
}
