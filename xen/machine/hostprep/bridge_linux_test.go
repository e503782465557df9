package hostprep

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/network/netdev"
)

func TestBridgeLeavesItsVLANsToTheDaemon(t *testing.T) {
	assert.Contains(t, BridgeOptions("eno1"), " alias "+netdev.TrunkAlias+"eno1\n")
	assert.NotContains(t, BridgeOptions("eno1"), "bridge vlan add")
}
