package redirect

import (
	"bytes"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netconf"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/openvswitch"
	"holdfast/xen/network/vlan"
)

// history is where the host's ports belong, which the kernel forgets as soon as a port or its bridge is gone. A device that is created
// again gets a new index. That tells an accident from the work of an administrator:
//
//	port      bridge    what has happened                       reaction
//	new       same      a NIC has vanished and returned         the uplink is put back
//	same      new       the network was restarted               guests' ports are put back; whoever made the bridge adds the uplinks
//	same      same      somebody has taken the port off         none, but it counts as missing
//	on another bridge   somebody has moved it                   that is its place from now on
type history struct {
	Ports   map[string]port `json:"ports"`   // by name
	Bridges map[string]int  `json:"bridges"` // the indexes of the bridges and bonds whose configuration has been read
}

// port is how a device was last seen on a bridge or in a bond.
type port struct {
	Index       int    `json:"index"` // 0: it is only known from the host's configuration
	Bridge      string `json:"bridge"`
	BridgeIndex int    `json:"bridgeIndex"`
	Uplink      bool   `json:"uplink,omitempty"`
	MTU         int    `json:"mtu,omitempty"`
	Isolated    bool   `json:"isolated,omitempty"`

	OwnVLANs bool     `json:"ownVlans,omitempty"` // it has VLANs, and not the bridge's default
	VLANs    vlanRuns `json:"vlans,omitempty"`

	PermanentMAC net.HardwareAddr `json:"permanentMac,omitempty"`
	Tagged       *taggedDevice    `json:"tagged,omitempty"`
	Switch       *switchPort      `json:"switch,omitempty"`

	// Attaching says that a repair has begun. Until it is complete, the port's VLANs in the kernel are not to be trusted.
	Attaching bool `json:"attaching,omitempty"`
	// TakenOff says that somebody has taken the uplink off its bridge.
	TakenOff bool `json:"takenOff,omitempty"`
}

// taggedDevice describes a VLAN device, which vanishes with its NIC.
type taggedDevice struct {
	NIC      string `json:"nic"`
	NICIndex int    `json:"nicIndex"`
	VLAN     int    `json:"vlan"`
}

// switchPort describes a port of Open vSwitch.
type switchPort struct {
	Network     openvswitch.Network `json:"network"`
	Mode        string              `json:"mode,omitempty"`
	ExternalIDs map[string]string   `json:"externalIds,omitempty"`
	Unsafe      bool                `json:"unsafe,omitempty"` // see Config.Unsafe
}

// vlanRuns is a vlan.Set in little space: an uplink often has all 4094.
type vlanRuns []vlanRun

type vlanRun struct {
	First vlan.Member `json:"first"`
	Count uint16      `json:"count"`
}

func runsOf(set vlan.Set) (runs vlanRuns) {
	for _, run := range set.Ranges() {
		runs = append(runs, vlanRun{run[0], uint16(len(run))})
	}
	return runs
}

func (runs vlanRuns) set() (set vlan.Set) {
	for _, run := range runs {
		for m := run.First; m.ID < run.First.ID+run.Count; m.ID++ {
			set = append(set, m)
		}
	}
	return set
}

// carries reports whether a port had a VLAN. One that was never seen may have any.
func (p port) carries(id uint16) bool {
	return p.Index == 0 || slices.ContainsFunc(p.VLANs, func(r vlanRun) bool { return r.First.ID <= id && id < r.First.ID+r.Count })
}

func isUp(device netlink.Link) bool { return device.Attrs().Flags&net.FlagUp != 0 }

// hasPorts reports whether a device is a Linux bridge or a bond of the host. The bridges for redirected and disconnected NICs are not.
func hasPorts(device netlink.Link) bool {
	if device == nil || device.Type() != "bridge" && device.Type() != "bond" {
		return false
	}
	return device.Attrs().Name != xlcfg.Disconnected && !isOwnBridge(device)
}

// isKept reports whether a port is an uplink, belongs to a guest, or carries one's traffic. Those of containers come and go.
func isKept(device netlink.Link) bool {
	name := device.Attrs().Name
	if strings.HasPrefix(name, "hf") {
		return tunnelOf(name) != 0
	}
	return !strings.HasPrefix(name, "veth")
}

// observe brings the history up to date with the Linux bridges and bonds.
func (h *history) observe(t topology, root netconf.Root) {
	maps.DeleteFunc(h.Ports, func(name string, p port) bool { return t.outdates(name, p) })
	for name, device := range t.byName {
		bridge, old := t.byIndex[device.Attrs().MasterIndex], h.Ports[name]
		if old.Index == device.Attrs().Index && !old.Attaching && t.lacks(name, old) {
			old.TakenOff = true
			h.Ports[name] = old
		}
		if !hasPorts(bridge) || !isKept(device) || old.Attaching && old.Bridge == bridge.Attrs().Name {
			continue
		}
		p := t.describe(device, bridge)
		state, listed := t.ports[p.Index]
		if !listed && netdev.IsLinuxBridge(bridge) {
			continue // it has left while the lists were read
		}
		p.Isolated = state.Isolated
		if netdev.FiltersVLANs(bridge) {
			p.VLANs, p.OwnVLANs = runsOf(state.VLANs), !slices.Equal(state.VLANs, netdev.DefaultVLANs(bridge))
		}
		if p.Uplink && (old.Bridge != p.Bridge || old.TakenOff) {
			// It replaces the missing ones, whose return could now close a loop.
			maps.DeleteFunc(h.Ports, func(name string, other port) bool { return other.Bridge == p.Bridge && t.lacks(name, other) })
		}
		h.Ports[name] = p
	}
	maps.DeleteFunc(h.Bridges, func(_ string, index int) bool { return t.byIndex[index] == nil })
	for name, bridge := range t.byName {
		if hasPorts(bridge) && h.Bridges[name] != bridge.Attrs().Index {
			h.Bridges[name] = bridge.Attrs().Index
			h.addConfigured(t, bridge, root)
		}
	}
}

func (t topology) describe(device, bridge netlink.Link) port {
	a := device.Attrs()
	p := port{
		Index: a.Index, Bridge: bridge.Attrs().Name, BridgeIndex: bridge.Attrs().Index, Uplink: netdev.IsUplink(device),
		MTU: a.MTU, PermanentMAC: a.PermHWAddr,
	}
	if tagged, is := device.(*netlink.Vlan); is && a.NetNsID < 0 && t.byIndex[a.ParentIndex] != nil {
		p.Tagged = &taggedDevice{NIC: t.byIndex[a.ParentIndex].Attrs().Name, NICIndex: a.ParentIndex, VLAN: tagged.VlanId}
	}
	return p
}

// outdates reports whether a port no longer belongs where it was.
func (t topology) outdates(name string, p port) bool {
	if p.Uplink {
		bridge := t.byName[p.Bridge]
		return bridge != nil && bridge.Attrs().Index != p.BridgeIndex && isUp(bridge)
	}
	device := t.byName[name]
	if device == nil || device.Attrs().Index != p.Index {
		return true
	}
	master := t.byIndex[device.Attrs().MasterIndex]
	return master != nil && master.Attrs().Name == xlcfg.Disconnected
}

// lacks reports whether a port is an uplink that is not on its Linux bridge, or not yet in its VLANs.
func (t topology) lacks(name string, p port) bool {
	device := t.byName[name]
	return p.Uplink && p.Switch == nil && (device == nil || device.Attrs().MasterIndex != p.BridgeIndex || p.Attaching)
}

// addConfigured adds the uplinks that a new bridge should have. Later changes to the configuration may not be meant to apply yet.
func (h *history) addConfigured(t topology, bridge netlink.Link, root netconf.Root) {
	expected := port{Bridge: bridge.Attrs().Name, BridgeIndex: bridge.Attrs().Index, Uplink: true, MTU: bridge.Attrs().MTU}
	if netdev.IsLinuxBridge(bridge) && len(t.uplinks[expected.BridgeIndex]) > 0 {
		return // a second uplink that was never seen there could close a loop
	}
	if file := root.ManagedPort(expected.Bridge); file != "" {
		h.Ports["the NIC in "+file] = expected // it is replaced by the real one
	}
	config := root.Interfaces()[expected.Bridge]
	if config == nil {
		return
	}
	for _, name := range config.Ports() {
		device := t.byName[name]
		inUse := device != nil && device.Attrs().MasterIndex != 0
		if !inUse && hasUplinkName(name) {
			expected.Tagged = taggedByName(name)
			h.Ports[name] = expected
		}
	}
}

func hasUplinkName(name string) bool {
	return netdev.IsUplink(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name}})
}

// taggedByName describes the VLAN device that ifupdown creates for a name such as eth0.10, or returns nil.
func taggedByName(name string) *taggedDevice {
	nic, id, _ := strings.Cut(name, ".")
	if set, _ := vlan.Parse(id); len(set) == 1 {
		return &taggedDevice{NIC: nic, VLAN: int(set[0].ID)}
	}
	return nil
}

// observeSwitch brings the history up to date with Open vSwitch.
func (h *history) observeSwitch(t topology, config *openvswitch.Config) {
	for _, name := range config.AllDevices() {
		network, _ := config.NetworkOf(name)
		device, bridge := t.byName[name], t.byName[network.Bridge]
		old, known := h.Ports[name]
		p := port{Bridge: network.Bridge, Uplink: true}
		switch {
		case bridge == nil:
			continue
		case device == nil && !known && isSwitchUplink(config, name):
			p.BridgeIndex = bridge.Attrs().Index
		case device == nil || !isKept(device) || hasPorts(t.byIndex[device.Attrs().MasterIndex]):
			continue
		case old.Uplink && old.Index != device.Attrs().Index && !isUp(device):
			continue // it has returned, and is yet to be brought up
		default:
			p = t.describe(device, bridge)
		}
		p.Switch = &switchPort{
			Network: network, Mode: config.SpecialMode(name), ExternalIDs: config.ExternalIDs(name), Unsafe: config.Unsafe(p.Bridge) != "",
		}
		h.Ports[name] = p
	}
}

// returned returns the new device that takes the place of an uplink, or nil.
func (t topology) returned(name string, p port) netlink.Link {
	device := t.byName[name]
	if len(p.PermanentMAC) > 0 && p.Switch == nil {
		// The kernel gives its own names to whichever NIC comes first, and udev is about to replace them unless the host uses them.
		// One of udev's names stands for a slot, and so also for a NIC that has replaced the old one.
		kernelNames := strings.HasPrefix(name, "eth")
		if kernelNames {
			device = nil
		}
		for other, candidate := range t.byName {
			if bytes.Equal(candidate.Attrs().PermHWAddr, p.PermanentMAC) && (kernelNames || !strings.HasPrefix(other, "eth")) {
				device = candidate
			}
		}
	}
	if device == nil || device.Attrs().Index == p.Index {
		return nil
	}
	return device
}
