package setup

import (
	"crypto/rand"
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/testbed/netns"
)

func TestAddressOnManagementVLAN(t *testing.T) {
	netns.Need(t)
	name := "hf-" + rand.Text()
	inside := netns.Host(t, name)
	// Only the name makes a VLAN device here, so the kernel needs no 802.1Q.
	netns.Sh(t, "host="+name+`
ip -n $host link add name eth1 type veth peer name xenbr0.30
ip -n $host link add name xenbr0 type bridge
ip -n $host address add 192.168.9.1/24 dev eth1
ip -n $host address add fd00::11/64 dev xenbr0
ip -n $host address add 10.0.30.11/24 dev xenbr0.30`)
	inside(func() {
		address, err := debian{}.Address()
		assert.NoError(t, err)
		assert.Equal(t, "10.0.30.11", address)
	})
}
