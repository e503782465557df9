//go:build linux

package helper

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/hostprep"
)

const interfacesFolder = "/etc/network/interfaces.d"

// device is a network device, as "ip -json -details address" prints it.
type device struct {
	Name         string   `json:"ifname"`
	Type         string   `json:"link_type"`
	MAC          string   `json:"address"`
	PermanentMAC string   `json:"permaddr"` // only if it differs
	Master       string   `json:"master"`
	Bus          string   `json:"parentbus"`
	Flags        []string `json:"flags"`
	Info         struct {
		Kind string `json:"info_kind"`
	} `json:"linkinfo"`
	Addresses []struct {
		IP    string `json:"local"`
		Bits  int    `json:"prefixlen"`
		Scope string `json:"scope"`
	} `json:"addr_info"`
}

// networks returns its addresses, without link-local ones.
func (d device) networks() (all []netip.Prefix) {
	for _, address := range d.Addresses {
		if ip, err := netip.ParseAddr(address.IP); err == nil && address.Scope == "global" {
			all = append(all, netip.PrefixFrom(ip, address.Bits))
		}
	}
	return all
}

func (m machine) askIP(result any, args ...string) error {
	output, err := m.Run("", "ip", append([]string{"-json"}, args...)...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(output), result)
}

func (m machine) devices() (all []device, err error) {
	err = m.askIP(&all, "-details", "address")
	return all, err
}

func findDevice(devices []device, name string) (device, bool) {
	if i := slices.IndexFunc(devices, func(d device) bool { return d.Name == name }); i >= 0 {
		return devices[i], true
	}
	return device{}, false
}

func (m machine) isWiredNIC(d device) bool {
	// Xen's buses have the dom0 ends of the guests' NICs, and a frontend that dom0's own QEMU gives it.
	paravirtual := d.Bus == "xen" || d.Bus == "xen-backend"
	hardware := m.exists("/sys/class/net", d.Name, "device") && !paravirtual
	wireless := strings.Contains(contents(m.path("/sys/class/net", d.Name, "uevent")), "DEVTYPE=wlan")
	return d.Type == "ether" && hardware && !wireless
}

// wiredNIC looks up a name from a request.
func (m machine) wiredNIC(devices []device, name string) (device, error) {
	nic, found := findDevice(devices, name)
	if !found || !m.isWiredNIC(nic) {
		return device{}, refuse("it has no wired NIC %q", name)
	}
	return nic, nil
}

// useOf returns what PhysicalNIC.use says.
func (m machine) useOf(nic device) string {
	for _, link := range links {
		if name, _ := m.assignedTo(link); name == nic.Name {
			return link
		}
	}
	if nic.Master != "" {
		return nic.Master
	}
	carriesVLAN := len(m.glob("/sys/class/net/"+nic.Name+"/upper_*")) > 0
	if len(nic.networks()) > 0 || carriesVLAN || m.isConfigured(nic.Name) {
		return "other"
	}
	return ""
}

// isConfigured reports whether a file of ifupdown mentions a device, or a VLAN or an alias on it.
func (m machine) isConfigured(name string) bool {
	mention := regexp.MustCompile(`(?m)^[^#\n]*[ \t]` + regexp.QuoteMeta(name) + `([\s.:]|$)`)
	files := append(m.glob(interfacesFolder+"/*"), m.path(hostprep.InterfacesFile))
	return slices.ContainsFunc(files, func(file string) bool { return mention.MatchString(contents(file)) })
}

func inUse(nic, use string) error {
	if use == "other" {
		return refuse("the NIC %s is in use: it has an address, a VLAN, or an entry in /etc/network", nic)
	}
	return refuse("the NIC %s is in use by %s", nic, use)
}

func (m machine) describeNetwork(description *v1.Machine) error {
	devices, err := m.devices()
	if err != nil {
		return err
	}
	var networks []netip.Prefix
	for _, d := range devices {
		networks = append(networks, d.networks()...)
		isBridge := d.Info.Kind == "bridge" || d.Info.Kind == "openvswitch" && d.Name != "ovs-system"
		if isBridge && !strings.HasPrefix(d.Name, "hf") {
			description.Bridges = append(description.Bridges, d.Name)
		}
		if m.isWiredNIC(d) {
			nic := &v1.PhysicalNIC{Name: d.Name, Mac: cmp.Or(d.PermanentMAC, d.MAC), Carrier: slices.Contains(d.Flags, "LOWER_UP"), Use: m.useOf(d)}
			description.Nics = append(description.Nics, nic)
		}
	}
	routed, err := m.routedNetworks()
	for _, network := range append(networks, routed...) {
		if network.Addr().Is4() || !network.Addr().IsLinkLocalUnicast() { // replication links have link-local IPv4 subnets
			description.Networks = append(description.Networks, network.Masked().String())
		}
	}
	slices.Sort(description.Networks)
	description.Networks = slices.Compact(description.Networks)
	return err
}

// routedNetworks omits the default routes.
func (m machine) routedNetworks() (networks []netip.Prefix, err error) {
	for _, family := range []string{"-4", "-6"} {
		var routes []struct {
			Destination string `json:"dst"`
		}
		if err := m.askIP(&routes, family, "route"); err != nil {
			return networks, err
		}
		for _, route := range routes {
			if network, err := netip.ParsePrefix(route.Destination); err == nil {
				networks = append(networks, network)
			} else if host, err := netip.ParseAddr(route.Destination); err == nil && !host.IsLoopback() {
				networks = append(networks, netip.PrefixFrom(host, host.BitLen()))
			}
		}
	}
	return networks, nil
}
