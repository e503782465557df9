package install

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"holdfast/xen/machine/hostprep"
)

const (
	dhcp = "dhcp"

	bondActiveBackup = "active-backup"
	bondLACP         = "802.3ad"
)

// network is the management network.
type network struct {
	NIC      string   `toml:"nic"`
	Bond     []string `toml:"bond"`
	BondMode string   `toml:"bond-mode"`
	VLAN     int      `toml:"vlan"`
	Address  string   `toml:"address"`
	Gateway  string   `toml:"gateway"`
	DNS      []string `toml:"dns"`
	NTP      []string `toml:"ntp"`
}

func (n network) bondMode() string { return cmp.Or(n.BondMode, bondActiveBackup) }

// dnsServers returns the given ones, or the default.
func (n network) dnsServers() []string {
	if len(n.DNS) == 0 && n.Gateway != "" {
		return []string{n.Gateway}
	}
	return n.DNS
}

// VLAN 1 is the bridge's name for the untagged network.
var errVLAN = errors.New("the VLAN must be a number from 2 to 4094; give none for an untagged network")

// checkDevices checks what lies below the address.
func (n network) checkDevices() error {
	switch {
	case n.VLAN != 0 && (n.VLAN < 2 || n.VLAN > 4094):
		return errVLAN
	case n.NIC != "" && len(n.Bond) > 0:
		return errors.New("give either network.nic or network.bond")
	case n.bondMode() != bondActiveBackup && n.bondMode() != bondLACP:
		return fmt.Errorf("bond-mode must be %q or %q", bondActiveBackup, bondLACP)
	case len(n.Bond) == 1, len(n.Bond) == 0 && n.BondMode != "":
		return errors.New("a bond needs at least two NICs")
	}
	return nil
}

func (n network) check() error {
	if err := n.checkDevices(); err != nil {
		return err
	}
	for _, server := range n.NTP {
		isName := hostName.MatchString(server) && !numericEnd.MatchString(server)
		if !isServerAddress(server) && !isName {
			return fmt.Errorf("the time server %q is neither a name nor the IP address of a machine", server)
		}
	}
	for _, server := range n.DNS {
		if !isServerAddress(server) {
			return fmt.Errorf("the DNS server %q is not the IP address of a machine", server)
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

var (
	// numericEnd tells a mistyped IP address from a name, whose last label is never a number.
	numericEnd = regexp.MustCompile(`(^|\.)\d+$`)
	// reservedRange has the netmasks, which are easily typed in place of a server.
	reservedRange = netip.MustParsePrefix("240.0.0.0/4")
)

func isServerAddress(text string) bool {
	address, _ := netip.ParseAddr(text)
	return isAddress(text) && !address.IsUnspecified() && !address.IsMulticast() && !reservedRange.Contains(address)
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

// findNICs returns the management NIC, which in a bond is the first, and all NICs of the bond if there is one.
func (n network) findNICs(nics []nic) (first nic, bond []nic, err error) {
	if len(n.Bond) == 0 {
		first, err = findNIC(nics, n.NIC)
		return first, nil, err
	}
	for _, name := range n.Bond {
		found, err := findNIC(nics, name)
		if err != nil {
			return nic{}, nil, err
		}
		if slices.Contains(bond, found) {
			return nic{}, nil, fmt.Errorf("%s is named twice", found.name)
		}
		bond = append(bond, found)
	}
	return bond[0], bond, nil
}

func nicNames(nics []nic) (names []string) {
	for _, n := range nics {
		names = append(names, n.name)
	}
	return names
}

// describeNetwork is for the operator who confirms the installation.
func (j *job) describeNetwork() string {
	n, device := j.Network, j.nic.name
	if len(j.bond) > 0 {
		device = fmt.Sprintf("a bond of %s (%s)", strings.Join(nicNames(j.bond), " and "), n.bondMode())
	}
	if n.VLAN != 0 {
		device = fmt.Sprintf("VLAN %d of %s", n.VLAN, device)
	}
	text := fmt.Sprintf("The %s %s gets the address %s on %s.\n", j.Role, j.Name, n.Address, device)
	if n.Address != dhcp {
		text += fmt.Sprintf("Gateway: %s. DNS servers: %s.\n", cmp.Or(n.Gateway, "none"), cmp.Or(strings.Join(n.dnsServers(), ", "), "none"))
	}
	return text
}

// pinName keeps Xen, a new kernel or another PCI card from changing a NIC's name. The kernel's own names cannot be pinned safely.
func pinName(s *hostprep.System, file string, n nic) {
	if !strings.HasPrefix(n.name, "eth") {
		s.Write("/etc/systemd/network/"+file+".link", fmt.Sprintf("[Match]\nPermanentMACAddress=%s\n\n[Link]\nName=%s\n", n.mac, n.name))
	}
}

func (j *job) configureNetwork(s *hostprep.System) {
	n := j.Network
	s.Write("/etc/hostname", j.Name+"\n")
	s.Write("/etc/hosts", "127.0.0.1 localhost\n127.0.1.1 "+j.Name+"\n::1 localhost ip6-localhost ip6-loopback\n")
	s.Write(hostprep.InterfacesFile, "source /etc/network/interfaces.d/*\n\nauto lo\niface lo inet loopback\n\n"+j.stanza())
	pinName(s, "10-management", j.nic)
	for _, other := range j.bond {
		if other != j.nic {
			pinName(s, "10-management-"+other.name, other)
		}
	}
	n.DNS = n.dnsServers()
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
	// A domain controller without a time source of its own reports an error of 10 s, and chrony's limit is 3 s.
	s.Write("/etc/chrony/conf.d/holdfast.conf", "maxdistance 16\n")
}

func lines(format string, values []string) string {
	var text strings.Builder
	for _, value := range values {
		fmt.Fprintf(&text, format+"\n", value)
	}
	return text.String()
}
