package daemon

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/xlcfg"
)

// guest is what there is to know of a guest that somebody wants to protect.
type guest struct {
	definition hypervisor.Definition
	config     xlcfg.Config
	running    *hypervisor.Traits // nil: it does not run on this host
}

// readGuest reads how a guest is made.
func readGuest(definition hypervisor.Definition) (*guest, error) {
	config, err := xlcfg.Parse(definition.Config)
	if err != nil {
		return nil, err
	}
	switch name := config.Text("name"); {
	case name == "":
		return nil, errors.New("the configuration has no line name = \"…\", as xl.cfg(5) wants it")
	case name != definition.Name:
		return nil, fmt.Errorf("the configuration is that of a guest %s, not of %s", name, definition.Name)
	}
	return &guest{definition: definition, config: config}, nil
}

// readNewGuest is like readGuest, for a configuration that the pool does not have yet. It refuses one that xl could not start the guest with.
func readNewGuest(name, config string) (*guest, error) {
	if err := xlcfg.Check(config); err != nil {
		return nil, err
	}
	g, err := readGuest(hypervisor.Definition{Name: name, Config: config})
	return g, cmp.Or(err, nameable(name))
}

// longestName is how many bytes a guest's name may have: the path of a socket has 107, and the disks' sockets are named after the guest.
const longestName = 80

// nameable returns why the pool cannot take in a guest with a name, or nil: files are named after it, and people type it.
func nameable(name string) error {
	odd := func(r rune) bool { return r == '/' || unicode.IsControl(r) }
	if len(name) > longestName || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "-") || strings.ContainsFunc(name, odd) {
		return fmt.Errorf("files are named after a guest, and %q cannot be the name of one. Give the guest another name, in its configuration and with xl rename", name)
	}
	return nil
}

// Examine returns why a guest cannot have a level, or nil. It is the one place for what a guest must not be.
func (g *guest) Examine(level model.Level) error {
	if err := g.foreign(); err != nil {
		return err
	}
	if err := g.unsupportedDevice(); err != nil && level != model.LevelNone {
		return err
	}
	if err := g.fits(); err != nil {
		return err
	}
	if device := g.device(); device != "" && level != model.LevelNone {
		return fmt.Errorf("%s uses a device of this very machine (%s), which no other host can give it. Take that line out of its configuration and start it anew", g.definition.Name, device)
	}
	if level != model.LevelFT {
		return nil
	}
	if g.paravirtual() {
		return fmt.Errorf("%s is a PV guest: its page tables hold this machine's own addresses, so it cannot go on elsewhere from memory. Give it level ha, or start it anew with type = \"pvh\"", g.definition.Name)
	}
	return cmp.Or(g.unsupportedDeviceModel(), g.balloons())
}

// passed are the settings that give a guest a part of the machine.
var passed = []string{"pci", "usbdev", "rdm", "dtdev", "gfx_passthru", "ioports", "iomem", "irqs", "device_tree"}

// device returns the setting that ties the guest to its machine, or nothing.
func (g *guest) device() string {
	for _, key := range passed {
		for _, value := range g.config[key] {
			if value != "" && value != "0" && value != "none" && value != "strategy=none" {
				return key
			}
		}
	}
	for _, value := range g.config["usbdevice"] {
		if strings.HasPrefix(value, "host:") {
			return "usbdevice"
		}
	}
	return ""
}

// paravirtual reports whether the guest is one, as it is without any type.
func (g *guest) paravirtual() bool {
	if g.running != nil {
		return g.running.Paravirtual
	}
	return g.config.Type() == xlcfg.TypePV
}

// complete returns the definition with all that the toolstack would choose anew for each domain: the twin must be the same machine.
func (g *guest) complete() hypervisor.Definition {
	d, more := g.definition, ""
	if g.config.Text("uuid") == "" {
		id := newUUID()
		if g.running != nil {
			id = g.running.UUID
		}
		more += "uuid = " + xlcfg.Quote(id) + "\n"
	}
	cards := slices.Clone(g.config["vif"])
	for i, nic := range g.config.NICs() {
		mac, vlans := g.identityOf(nic)
		if nic.MAC == "" {
			cards[i] = xlcfg.SetOption(cards[i], "mac", mac)
		}
		if nic.VLAN == "" && vlans != "" {
			cards[i] = xlcfg.SetOption(cards[i], "vlan", vlans)
		}
	}
	if !slices.Equal(cards, g.config["vif"]) {
		for i := range cards {
			cards[i] = xlcfg.Quote(cards[i])
		}
		more += "vif = [ " + strings.Join(cards, ", ") + " ]\n"
	}
	if more != "" {
		d.Config = strings.TrimRight(d.Config, "\n") + "\n# Fixed by Holdfast, so that every copy is the same machine.\n" + more
	}
	return d
}

// identityOf returns the MAC address of a NIC in the running guest, or a new one, and its VLANs if somebody chose them for its bridge port.
func (g *guest) identityOf(nic xlcfg.NIC) (mac, vlans string) {
	if g.running == nil {
		return newMAC(), ""
	}
	i := slices.Index(g.nics(), nic)
	if attached := g.hardware().NICs; i < len(attached) && !attached[i].DefaultVLAN {
		vlans = attached[i].VLAN
	}
	return g.running.MACs[i], vlans
}

// newUUID returns a random one, of version 4.
func newUUID() string {
	b := random(16)
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// newMAC returns a random one of those that belong to Xen's guests.
func newMAC() string {
	b := random(3)
	return fmt.Sprintf("00:16:3e:%02x:%02x:%02x", b[0]&0x7f, b[1], b[2])
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // it never fails
	return b
}
