package hostprep

import (
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	// Bridge is the guests' bridge, which also has a host's management address.
	Bridge = "xenbr0"
	// InterfacesFile configures ifupdown.
	InterfacesFile = "/etc/network/interfaces"
	// interfacesBackup is outside /etc/network, where ifupdown might read it.
	interfacesBackup = "/var/backups/interfaces.before-holdfast"
	// trunkAlias is netdev.TrunkAlias. That package builds only for Linux.
	trunkAlias = "holdfast-trunk:"
)

// BridgeOptions returns the lines that make a stanza of ifupdown a bridge on a port, which is a NIC or a bond of some NICs. The bridge
// has the port's MAC address, and an alias that lets the daemon add the guests' VLANs to the port.
//
// Some NICs can filter only a few VLANs, so that is left to the bridge. If it fails, the bridge must still come up, and the journal
// of networking.service says so.
func BridgeOptions(port string, bonded ...string) string {
	options := fmt.Sprintf(`	bridge_ports %s
	bridge_hw %[1]s
	bridge_stp off
	bridge_fd 0
	bridge_maxwait 0
	bridge_vlan_aware yes
`, port)
	nics := bonded
	if len(nics) == 0 {
		nics = []string{port}
	}
	for _, nic := range nics {
		options += fmt.Sprintf("\tpost-up ethtool -K %s rx-vlan-filter off || echo '%[1]s keeps its hardware VLAN filter' >&2\n", nic)
	}
	return options + fmt.Sprintf("\tpost-up ip link set dev $IFACE alias %s%s\n", trunkAlias, port)
}

// addBridge moves the address of a NIC to the bridge, from the next boot on. It never touches the running network, and leaves every
// configuration alone that it does not fully understand.
func (s *System) addBridge(nic string) {
	files := s.interfaceFiles(InterfacesFile, nil)
	if nic == "" {
		nic = s.defaultRouteNIC()
	}
	running := s.exists("/sys/class/net/"+Bridge) || s.exists("/sys/class/net/"+nic+"/bridge")
	if running || s.sets(`(bridge[_-]ports|ovs_type|\b`+Bridge+`\b)`, files...) {
		return
	}
	file, err := s.fileOfNIC(nic, files)
	var text string
	if err == nil {
		text, err = bridged(s.Read(file), nic)
	}
	if err != nil {
		s.say("Note: the guests have no bridge yet, because %v. The network stays as it is; create the bridge %s yourself.", err, Bridge)
		return
	}
	s.WritePrivate(interfacesBackup, s.Read(file))
	s.Write(file, text)
}

// interfaceFiles adds a file of ifupdown, and those that it includes, to a list.
func (s *System) interfaceFiles(file string, files []string) []string {
	if info, err := os.Stat(s.path(file)); err != nil || info.IsDir() || slices.Contains(files, file) {
		return files
	}
	files = append(files, file)
	for line := range strings.Lines(s.Read(file)) {
		words := strings.Fields(line)
		if len(words) < 2 || !strings.HasPrefix(words[0], "source") {
			continue
		}
		pattern := words[1]
		if !path.IsAbs(pattern) {
			pattern = path.Join(path.Dir(file), pattern)
		}
		if words[0] != "source" {
			pattern = path.Join(pattern, "*")
		}
		for _, included := range s.glob(pattern) {
			files = s.interfaceFiles(included, files)
		}
	}
	return files
}

func (s *System) defaultRouteNIC() string {
	for line := range strings.Lines(s.Read("/proc/net/route")) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] == "00000000" {
			return fields[0]
		}
	}
	return ""
}

// fileOfNIC returns the one of ifupdown's files that configures a NIC.
func (s *System) fileOfNIC(nic string, files []string) (string, error) {
	word := `\b` + regexp.QuoteMeta(nic) + `\b`
	files = slices.DeleteFunc(slices.Clone(files), func(file string) bool { return !s.sets(word, file) })
	firewall := slices.Concat(s.glob("/etc/nftables.conf"), s.glob("/etc/iptables/rules.v?"), s.glob("/etc/ufw/*.rules"))
	switch {
	case nic == "":
		return "", errors.New("there is no default route, and no --nic")
	case !s.exists("/sys/class/net/"+nic+"/device") || s.exists("/sys/class/net/"+nic+"/wireless"):
		return "", fmt.Errorf("%s is not a plain Ethernet NIC", nic)
	case len(files) != 1:
		return "", fmt.Errorf("%s is not configured in exactly one file of ifupdown", nic)
	case s.sets(word, firewall...):
		return "", fmt.Errorf("the firewall has rules for %s", nic)
	}
	return files[0], nil
}

// movableOptions mean the same on a bridge as on a NIC.
var movableOptions = []string{"address", "netmask", "network", "broadcast", "gateway", "metric", "mtu", "dns-nameservers", "dns-search", "dns-domain"}

// bridged returns a file of ifupdown in which the bridge has taken the place of a NIC.
func bridged(text, nic string) (string, error) {
	var result strings.Builder
	mention := regexp.MustCompile(`\b` + regexp.QuoteMeta(nic) + `\b`)
	inStanza, found := false, false
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		switch {
		case len(words) == 0 || strings.HasPrefix(words[0], "#"):
		case len(words) == 4 && words[0] == "iface" && words[1] == nic:
			if words[3] != "static" && words[3] != "auto" {
				return "", fmt.Errorf("%s has no static address, and a bridge might get another one", nic)
			}
			line = fmt.Sprintf("iface %s %s %s\n", Bridge, words[2], words[3])
			if !found {
				line = "auto " + Bridge + "\n" + line + BridgeOptions(nic)
			}
			inStanza, found = true, true
		case (words[0] == "auto" || words[0] == "allow-hotplug") && slices.Contains(words, nic):
			words = slices.DeleteFunc(words, func(word string) bool { return word == nic })
			inStanza, line = false, ""
			if len(words) > 1 {
				line = strings.Join(words, " ") + "\n"
			}
		case mention.MatchString(line):
			return "", fmt.Errorf("the line %q depends on %s", strings.TrimSpace(line), nic)
		case slices.Contains([]string{"iface", "auto", "allow-hotplug", "source", "source-directory"}, words[0]):
			inStanza = false
		case inStanza && !slices.Contains(movableOptions, words[0]):
			return "", fmt.Errorf("%s has the option %s", nic, words[0])
		}
		result.WriteString(line)
	}
	if !found {
		return "", fmt.Errorf("ifupdown gives %s no address", nic)
	}
	return result.String(), nil
}
