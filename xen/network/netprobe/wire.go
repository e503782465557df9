package netprobe

import (
	"fmt"
	"net/netip"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// Host is a hypervisor whose networks can be probed.
type Host interface {
	OpenWire() Wire
}

// Wire sends and receives frames on the uplinks of a host's bridges. It bypasses the bridges, so nothing that it receives comes from
// a guest of this host or from the tunnel of a redirected one. Its methods may block, and are called one at a time.
type Wire interface {
	// Configure says whose networks are probed, and which address this host has on the management network.
	Configure(guests []Guest, management netip.Addr)
	// Networks returns those networks as they are connected now, in a stable order. The result must not be changed.
	Networks() []Network
	// Send sends a frame on each uplink of a network. build gets the source address. A frame that cannot be sent is lost.
	Send(id NetworkID, build func(source MAC) []byte)
	// Receive delivers the probes and ARP packets that have arrived, without their VLAN tags. It does not wait for more. It returns
	// the networks on which this host had no room for some probes or answers.
	Receive(deliver func(Arrival)) (overrun []NetworkID)
	Close()
}

// Arrival is a frame that a Wire has received.
type Arrival struct {
	Network NetworkID
	Frame   []byte
	Through MAC // the address of the BondMember that received it, if any
}

// Guest is a VM, with this host's names for its bridges.
type Guest struct {
	VM         model.VMID
	Definition hypervisor.Definition
}

// MAC is an Ethernet address.
type MAC [6]byte

// NetworkID is one host's name for a broadcast domain.
type NetworkID struct {
	Bridge string `json:"bridge"`
	VLAN   uint16 `json:"vlan,omitempty"` // 0: untagged
}

// String returns the notation of the setting probe-exempt.
func (id NetworkID) String() string {
	if id.VLAN == 0 {
		return id.Bridge
	}
	return fmt.Sprintf("%s.%d", id.Bridge, id.VLAN)
}

// NIC is one VLAN of a guest's NIC. Hosts recognize each other's networks by it, because their names for them may differ.
type NIC struct {
	VM     model.VMID `json:"vm"`
	Number int        `json:"number,omitempty"`
	Tag    uint16     `json:"tag,omitempty"` // that the guest puts on its frames; 0: none
}

// Network is a broadcast domain with guests in it.
type Network struct {
	ID        NetworkID
	NICs      []NIC
	GuestMACs []MAC
	// Uplinked says that a port leads out of the host. A network without one on both partners is meant only for guests.
	Uplinked bool
	// Members is empty unless the traffic is balanced among several of them.
	Members []BondMember
	// SharesManagement says that the management network uses the same physical NIC, perhaps in another VLAN.
	SharesManagement bool
	// Err says why this host cannot probe it.
	Err error
}
