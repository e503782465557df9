package install

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/machine/hostprep"
)

func TestTypedBondWithVLANOnMirror(t *testing.T) {
	m := newMachine(t, 1, 8, 8)
	screen := m.boot("", "", "", "eno0 eno0", "eno0 lacp", "eno0 eno1 vlan=x", "eno1,eno0 LACP",
		"10.0.0.11/24 vlan=1", "10.0.0.11/24 10.0.0.1 vlan=30", "a", goodPassword, goodPassword, "no")
	assert.Equal(t, 4, strings.Count(screen, "Not accepted"), screen)
	assert.Contains(t, screen, "on VLAN 30 of a bond of eno1 and eno0 (802.3ad).\nGateway: 10.0.0.1. DNS servers: 10.0.0.1.\n")
	assert.Contains(t, screen, "The system goes on a mirror")
}

func TestHostWithBondAndVLAN(t *testing.T) {
	j := job{bond: []nic{{name: "eno1", mac: "02:00:00:00:00:01"}, {name: "eno2", mac: "02:00:00:00:00:02"}}}
	j.nic, j.Role, j.Network = j.bond[0], roleHost, network{Address: dhcp, VLAN: 30}
	root := t.TempDir()
	s := &hostprep.System{Root: root, Out: t.Output()}
	j.configureNetwork(s)
	require.NoError(t, s.Err())
	assert.Contains(t, s.Read(hostprep.InterfacesFile), `
auto bond0
iface bond0 inet manual
	bond-slaves eno1 eno2
	bond-mode active-backup
	bond-miimon 100
	hwaddress 02:00:00:00:00:01

auto xenbr0
iface xenbr0 inet manual
	post-up sysctl -q -e -w net/ipv6/conf/xenbr0/accept_ra=0
	post-up bridge vlan add dev bond0 vid 30
	post-up bridge vlan add dev xenbr0 vid 30 self
	bridge_ports bond0
	bridge_hw bond0
	bridge_stp off
	bridge_fd 0
	bridge_maxwait 0
	bridge_vlan_aware yes
	post-up ethtool -K eno1 rx-vlan-filter off || echo 'eno1 keeps its hardware VLAN filter' >&2
	post-up ethtool -K eno2 rx-vlan-filter off || echo 'eno2 keeps its hardware VLAN filter' >&2
	post-up ip link set dev $IFACE alias holdfast-trunk:bond0

auto xenbr0.30
iface xenbr0.30 inet dhcp
	client 01:02:00:00:00:00:01
`)
	assert.Contains(t, s.Read("/etc/systemd/network/10-management.link"), "=02:00:00:00:00:01\n\n[Link]\nName=eno1\n")
	assert.Contains(t, s.Read("/etc/systemd/network/10-management-eno2.link"), "=02:00:00:00:00:02\n\n[Link]\nName=eno2\n")
	assert.Equal(t, "maxdistance 16\n", s.Read("/etc/chrony/conf.d/holdfast.conf"))
}

func TestVLANOfWitness(t *testing.T) {
	j := job{nic: nic{name: "eno1"}}
	j.Network = network{Address: "10.0.0.13/24", VLAN: 300}
	assert.Contains(t, j.stanza(), "\nauto eno1.300\niface eno1.300 inet static\n\taddress 10.0.0.13/24\n")
	j.nic.name = "enp101s0f0np0" // too long for a suffix
	assert.Contains(t, j.stanza(), "\niface vlan300 inet static\n")
	assert.Contains(t, j.stanza(), "ip link add link enp101s0f0np0 name vlan300 type vlan id 300\n")
}

func TestLACPHasTheFastRate(t *testing.T) {
	j := job{nic: nic{name: "eno1"}, bond: []nic{{name: "eno1"}, {name: "eno2"}}}
	j.Network = network{Address: "10.0.0.13/24", BondMode: bondLACP}
	assert.Contains(t, j.stanza(), "\tbond-mode 802.3ad\n\tbond-miimon 100\n\tbond-lacp-rate 1\n")
}
