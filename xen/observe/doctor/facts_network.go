package doctor

import (
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// netInterface is the network interface that a path uses.
type netInterface struct {
	Name   string       `json:"name,omitempty"`
	Subnet netip.Prefix `json:"subnet,omitzero"`
	MTU    int          `json:"mtu,omitempty"` // of the packets that are sent
	// DeviceMTU is set if the interface receives larger packets than its route lets it send. See cabling.MTUProber.
	DeviceMTU int `json:"deviceMTU,omitempty"`
	// Stack is the interface, and the bridges, bonds, VLANs and NICs below it, from the top.
	Stack []string `json:"stack,omitempty"`
	NICs  []nic    `json:"nics,omitempty"`
	Error string   `json:"error,omitempty"`
}

// nic is an interface at the bottom of a stack.
type nic struct {
	Name       string `json:"name"`
	Down       bool   `json:"down,omitempty"`
	Mbit       int    `json:"mbit,omitempty"` // 0: its driver does not say
	HalfDuplex bool   `json:"halfDuplex,omitempty"`
	Virtual    bool   `json:"virtual,omitempty"` // it has no cable, and so no speed
}

const netClass = "sys/class/net/"

func readInterface(system System, from, to netip.Addr) netInterface {
	name, subnet, err := system.Route(from, to)
	if err != nil {
		return netInterface{Error: reason(err)}
	}
	i := netInterface{Name: name, Subnet: subnet}
	if i.MTU, err = strconv.Atoi(attribute(system, netClass+name+"/mtu")); err != nil {
		return netInterface{Error: "/" + netClass + name + "/mtu cannot be read"}
	}
	if limit := system.RouteMTU(from, to); limit > 0 && limit < i.MTU {
		i.MTU, i.DeviceMTU = limit, i.MTU
	}
	i.descend(system, name)
	return i
}

// receiveMTU returns the size of the largest packet that it takes.
func (i netInterface) receiveMTU() int { return max(i.MTU, i.DeviceMTU) }

func (i *netInterface) descend(system System, name string) {
	if slices.Contains(i.Stack, name) {
		return
	}
	i.Stack = append(i.Stack, name)
	bottom := true
	for _, entry := range entries(system, netClass+name) {
		if lower, is := strings.CutPrefix(entry, "lower_"); is {
			if bottom = false; !guestPort(system, lower) {
				i.descend(system, lower)
			}
		}
	}
	if bottom {
		i.NICs = append(i.NICs, readNIC(system, name))
	}
}

// guestPort reports whether an interface is a bridge's port that leads to a guest, and not out of the host: a Xen backend, the tap
// device of an emulated NIC, or a tunnel.
func guestPort(system System, name string) bool {
	dir := netClass + name
	return isXenBackend(system, name) || attribute(system, dir+"/tun_flags") != "" ||
		strings.Contains(attribute(system, dir+"/uevent"), "DEVTYPE=vxlan")
}

// readGuestMTU returns the largest MTU of a host's guest bridges, or 0 if it has none. A bridge that carries a replication link
// counts only through its guests, and so does one of Open vSwitch: Xen gives a guest's port the MTU of its bridge.
func readGuestMTU(system System, paths []path) (largest int) {
	for _, name := range entries(system, filepath.Clean(netClass)) {
		isBridge := strings.Contains(attribute(system, netClass+name+"/uevent"), "DEVTYPE=bridge")
		replicates := slices.ContainsFunc(paths, func(p path) bool {
			return p.Link != linkManagement && slices.Contains(p.Interface.Stack, name)
		})
		if isBridge && !replicates || isXenBackend(system, name) {
			mtu, _ := strconv.Atoi(attribute(system, netClass+name+"/mtu")) // 0 if it has gone meanwhile
			largest = max(largest, mtu)
		}
	}
	return largest
}

// readSlowLACP returns the Linux bonds that ask their switch for an LACP frame only every 30 s.
func readSlowLACP(system System) (bonds []string) {
	for _, name := range entries(system, filepath.Clean(netClass)) {
		dir := netClass + name + "/bonding/"
		if strings.HasPrefix(attribute(system, dir+"mode"), "802.3ad") && strings.HasPrefix(attribute(system, dir+"lacp_rate"), "slow") {
			bonds = append(bonds, name)
		}
	}
	return bonds
}

func isXenBackend(system System, name string) bool {
	subsystem, _ := system.ReadLink(netClass + name + "/device/subsystem")
	return filepath.Base(subsystem) == "xen-backend"
}

func readNIC(system System, name string) nic {
	dir := netClass + name
	mbit, _ := strconv.Atoi(attribute(system, dir+"/speed")) // -1 or an error without a carrier
	driver, _ := system.ReadLink(dir + "/device/driver")
	state := attribute(system, dir+"/operstate")
	return nic{
		Name: name, Down: state == "down" || state == "lowerlayerdown", Mbit: max(mbit, 0), HalfDuplex: attribute(system, dir+"/duplex") == "half",
		Virtual: driver == "" || slices.Contains([]string{"virtio_net", "vif"}, filepath.Base(driver)),
	}
}
