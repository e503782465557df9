// Package netconf reads how the administrator has configured a host's network, which tells what is missing from it. It also applies
// the configuration of a NIC that appears after the boot: ifupdown does not, unlike systemd-networkd and NetworkManager.
//
// The package keeps no state. It does without the files that it cannot read.
package netconf

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Root is the folder that has a machine's /etc and /run. The empty Root has no configuration.
type Root string

const interfacesFile = "/etc/network/interfaces"

// Interface is what all stanzas of interfaces(5) say about one device.
type Interface struct {
	Name    string
	Auto    bool // it is brought up at boot
	Hotplug bool // udev brings it up whenever it appears
	DHCP    bool

	options map[string][]string // by their names, with hyphens for underscores
}

// Interfaces returns the configuration of ifupdown, by the names of the devices.
func (r Root) Interfaces() map[string]*Interface {
	p := parser{root: string(r), interfaces: map[string]*Interface{}, seen: map[string]bool{}}
	if r != "" {
		p.read(filepath.Join(p.root, interfacesFile))
	}
	return p.interfaces
}

type parser struct {
	root       string
	interfaces map[string]*Interface
	seen       map[string]bool // files
}

func (p *parser) named(name string) *Interface {
	if p.interfaces[name] == nil {
		p.interfaces[name] = &Interface{Name: name, options: map[string][]string{}}
	}
	return p.interfaces[name]
}

func (p *parser) read(file string) {
	if p.seen[file] {
		return
	}
	p.seen[file] = true
	text, _ := os.ReadFile(file)
	var stanza *Interface
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		words := strings.Fields(line)
		if len(words) < 2 || strings.HasPrefix(words[0], "#") {
			continue
		}
		switch key, values := strings.ReplaceAll(words[0], "_", "-"), words[1:]; key {
		case "iface":
			stanza = p.named(values[0])
			stanza.DHCP = stanza.DHCP || slices.Contains(values[1:], "dhcp")
		case "auto", "allow-auto":
			for _, name := range values {
				p.named(name).Auto = true
			}
		case "allow-hotplug":
			for _, name := range values {
				p.named(name).Hotplug = true
			}
		case "source":
			for _, included := range p.glob(file, values[0]) {
				p.read(included)
			}
		case "source-directory":
			for _, included := range p.glob(file, values[0]+"/*") {
				if !strings.ContainsAny(filepath.Base(included), ".~") { // ifupdown ignores backups there
					p.read(included)
				}
			}
		default:
			if stanza != nil {
				stanza.options[key] = append(stanza.options[key], strings.Join(values, " "))
			}
		}
	}
}

func (p *parser) glob(includer, pattern string) []string {
	base := filepath.Dir(includer)
	if filepath.IsAbs(pattern) {
		base = p.root
	}
	files, _ := filepath.Glob(filepath.Join(base, pattern))
	return files
}

// Ports returns the ports of a bridge, or the members of a bond, that are given by name.
func (i *Interface) Ports() (names []string) {
	lines := slices.Concat(i.options["bridge-ports"], i.options["bond-slaves"], i.options["slaves"])
	patterns := false
	for word := range strings.FieldsSeq(strings.Join(lines, " ")) {
		switch {
		case word == "regex" || word == "glob" || word == "noregex":
			patterns = word != "noregex"
		case !patterns && word != "none" && word != "all":
			names = append(names, word)
		}
	}
	return names
}

// NIC returns the device on which ifup creates a VLAN device, and for any other one its own name.
func (i *Interface) NIC() string {
	if raw := i.options["vlan-raw-device"]; len(raw) > 0 {
		return raw[0]
	}
	nic, _, _ := strings.Cut(i.Name, ".")
	return nic
}

// HasAddress reports whether an address is one of its static ones.
func (i *Interface) HasAddress(address netip.Addr) bool {
	return slices.ContainsFunc(i.options["address"], func(value string) bool {
		text, _, _ := strings.Cut(value, "/")
		own, err := netip.ParseAddr(text)
		return err == nil && own == address
	})
}

// HasMACOf reports whether a bridge is to have the MAC address of one of its ports.
func (i *Interface) HasMACOf(port string) bool { return slices.Contains(i.options["bridge-hw"], port) }

// ConfigurePort runs the commands of a bridge that set the VLANs and offloads of one port. Its other commands may not be safe to repeat.
func (i *Interface) ConfigurePort(port string) (err error) {
	for _, command := range slices.Concat(i.options["up"], i.options["post-up"]) {
		words := strings.Fields(command)
		if program := filepath.Base(words[0]); (program == "bridge" || program == "ethtool") && slices.Contains(words, port) {
			err = errors.Join(err, run(context.Background(), "env", "IFACE="+i.Name, "sh", "-c", command))
		}
	}
	return err
}

// BringUp has ifupdown configure a NIC, even if it has recorded that for an earlier device of that name.
func (r Root) BringUp(ctx context.Context, name string) error {
	return run(ctx, "ifup", "--force", "--interfaces", filepath.Join(string(r), interfacesFile), name)
}

// commandTimeout leaves a DHCP client the time to give up by itself.
const commandTimeout = 2 * time.Minute

func run(ctx context.Context, program string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	command := exec.CommandContext(ctx, program, args...)
	command.WaitDelay = time.Second // a DHCP client stays, and may keep the output open
	if output, err := command.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("%s: %w: %s", command, err, bytes.TrimSpace(output))
	}
	return nil
}

// ManagedPort returns a file in which systemd-networkd or NetworkManager is told to add a NIC to a bridge, or "". Netplan writes those too.
func (r Root) ManagedPort(bridge string) (file string) {
	if r == "" {
		return ""
	}
	for _, top := range []string{"etc", "run"} {
		for _, pattern := range []string{"systemd/network/*.network", "NetworkManager/system-connections/*"} {
			files, _ := filepath.Glob(filepath.Join(string(r), top, pattern))
			for _, file := range files {
				text, _ := os.ReadFile(file)
				if match := bridgeKey.FindSubmatch(text); match != nil && string(match[1]) == bridge && !noUplinkKey.Match(text) {
					return file
				}
			}
		}
	}
	return ""
}

var (
	bridgeKey   = regexp.MustCompile(`(?m)^\s*(?:Bridge|master|controller)\s*=\s*(\S+)`)
	noUplinkKey = regexp.MustCompile(`(?m)^\s*(autoconnect\s*=\s*false|(Name|interface-name)\s*=\s*(vif|tap|vnet))`)
)
