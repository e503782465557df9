package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab/agent"
)

func TestInterfaces(t *testing.T) {
	require.Equal(t, `auto mgmt
iface mgmt inet static
	address 10.77.0.2/24
	hwaddress ether 52:54:00:77:00:02
auto alink0
iface alink0 inet static
	address 10.77.1.2/24
	hwaddress ether 52:54:00:77:01:02
	mtu 9000
auto xenbr0
iface xenbr0 inet static
	address 10.77.8.2/24
	bridge_ports lan
	bridge_hw 52:54:00:77:03:02
	bridge_fd 0
	bridge_maxwait 0
`, interfaces(agent.Identity{
		Addresses: map[string]string{"mgmt": "10.77.0.2/24", "alink0": "10.77.1.2/24", "lan": "10.77.8.2/24"},
		MACs:      map[string]string{"mgmt": "52:54:00:77:00:02", "alink0": "52:54:00:77:01:02", "lan": "52:54:00:77:03:02"},
	}))
}
