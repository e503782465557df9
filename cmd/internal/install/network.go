package install

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/cmd/internal/hostprep"
)

const dhcp = "dhcp"

// network is the management network.
type network struct {
	NIC     string   `toml:"nic"`
	Address string   `toml:"address"`
	Gateway string   `toml:"gateway"`
	DNS     []string `toml:"dns"`
	NTP     []string `toml:"ntp"`
}

func (n network) check() error {
	for _, server := range n.NTP {
		if !isAddress(server) && !hostName.MatchString(server) {
			return fmt.Errorf("the time server %q is neither a name nor an IP address", server)
		}
	}
	for _, server := range n.DNS {
		if !isAddress(server) {
			return fmt.Errorf("the DNS server %q is not an IP address", server)
		}
	}
	if n.Address == dhcp {
		if n.Gateway != "" || len(n.DNS) > 0 {
			return errors.New("with dhcp, the gateway and the DNS servers come from the DHCP server")
		}
		return nil
	}
	subnet, err := netip.ParsePrefix(n.Address)
	if err != nil {
		return fmt.Errorf("%q is not an address with a prefix length, such as 10.0.0.11/24", n.Address)
	}
	if !isMachineIn(subnet, subnet.Addr()) {
		return fmt.Errorf("%s cannot be the address of a machine", n.Address)
	}
	if n.Gateway == "" {
		return nil
	}
	gateway, _ := netip.ParseAddr(n.Gateway)
	linkLocal := subnet.Addr().Is6() && gateway.Is6() && gateway.IsLinkLocalUnicast()
	reachable := linkLocal || isMachineIn(subnet, gateway)
	if !isAddress(n.Gateway) || !reachable || gateway == subnet.Addr() {
		return fmt.Errorf("the gateway %q is not another address in %s", n.Gateway, subnet.Masked())
	}
	return nil
}

func isAddress(text string) bool {
	address, err := netip.ParseAddr(text)
	return err == nil && address.Zone() == ""
}

// isMachineIn excludes the addresses of the subnet itself and of its broadcasts.
func isMachineIn(subnet netip.Prefix, address netip.Addr) bool {
	pointToPoint := subnet.Bits() == address.BitLen()-1
	inner := subnet.Contains(address.Prev()) && subnet.Contains(address.Next())
	return address.IsGlobalUnicast() && !address.Is4In6() && subnet.Contains(address) && (inner || pointToPoint)
}

// nic is a wired network interface.
type nic struct {
	name, mac, driver string
	connected         bool
}

func (n nic) String() string {
	link := "no link"
	if n.connected {
		link = "link up"
	}
	return fmt.Sprintf("%-12s %s  %s  %s", n.name, n.mac, link, n.driver)
}

func listNICs(root string) (nics []nic) {
	devices, _ := filepath.Glob(filepath.Join(root, "sys/class/net/*/device"))
	for _, device := range devices {
		dir := filepath.Dir(device)
		attribute := func(name string) string {
			text, _ := os.ReadFile(filepath.Join(dir, name)) // the carrier of a NIC that is down cannot be read
			return strings.TrimSpace(string(text))
		}
		const ethernet = "1"
		if attribute("type") != ethernet || strings.Contains(attribute("uevent"), "DEVTYPE=wlan") {
			continue
		}
		link, _ := os.Readlink(filepath.Join(device, "driver"))
		_, driver := filepath.Split(link)
		nics = append(nics, nic{name: filepath.Base(dir), mac: attribute("address"), driver: driver, connected: attribute("carrier") == "1"})
	}
	return nics
}

// findNIC takes a name or a MAC address. A machine's only NIC needs neither.
func findNIC(nics []nic, name string) (nic, error) {
	if len(nics) == 0 {
		return nic{}, errors.New("no wired NIC was found")
	}
	var known []string
	for _, n := range nics {
		if name == n.name || strings.EqualFold(strings.ReplaceAll(name, "-", ":"), n.mac) || name == "" && len(nics) == 1 {
			return n, nil
		}
		known = append(known, fmt.Sprintf("%s (%s)", n.name, n.mac))
	}
	return nic{}, fmt.Errorf("the management NIC must be one of %s", strings.Join(known, ", "))
}

func (j *job) configureNetwork(s *hostprep.System) {
	n := j.Network
	s.Write("/etc/hostname", j.Name+"\n")
	s.Write("/etc/hosts", "127.0.0.1 localhost\n127.0.1.1 "+j.Name+"\n::1 localhost ip6-localhost ip6-loopback\n")
	s.Write(hostprep.InterfacesFile, "source /etc/network/interfaces.d/*\n\nauto lo\niface lo inet loopback\n\n"+j.stanza())
	// Xen, a new kernel or another PCI card can change a NIC's name. The kernel's own names cannot be pinned safely.
	if !strings.HasPrefix(j.nic.name, "eth") {
		s.Write("/etc/systemd/network/10-management.link", fmt.Sprintf("[Match]\nPermanentMACAddress=%s\n\n[Link]\nName=%s\n", j.nic.mac, j.nic.name))
	}
	if len(n.DNS) == 0 && n.Gateway != "" {
		n.DNS = []string{n.Gateway}
	}
	// Without the Internet, Debian's time servers are out of reach, but routers and domain controllers usually serve the time.
	if len(n.NTP) == 0 {
		n.NTP = slices.Clone(n.DNS)
		if n.Gateway != "" && !slices.Contains(n.NTP, n.Gateway) {
			n.NTP = append(n.NTP, n.Gateway)
		}
	}
	s.Remove("/etc/resolv.conf") // it may be a link
	s.Write("/etc/resolv.conf", lines("nameserver %s", n.DNS))
	s.Write("/etc/chrony/sources.d/holdfast.sources", lines("server %s iburst", n.NTP))
}

// stanza returns the management interface's configuration for ifupdown.
func (j *job) stanza() string {
	name, method, options := j.nic.name, "inet dhcp", ""
	if j.Network.Address != dhcp {
		method, options = "inet static", "\taddress "+j.Network.Address+"\n"
	}
	if strings.Contains(j.Network.Address, ":") {
		method = "inet6 static"
	}
	if j.Network.Gateway != "" {
		options += "\tgateway " + j.Network.Gateway + "\n"
	}
	if j.isHost() {
		name = hostprep.Bridge
		options += hostprep.BridgeOptions(j.nic.name)
	}
	return fmt.Sprintf("auto %s\niface %[1]s %s\n%s", name, method, options)
}

func lines(format string, values []string) string {
	var text strings.Builder
	for _, value := range values {
		fmt.Fprintf(&text, format+"\n", value)
	}
	return text.String()
}
