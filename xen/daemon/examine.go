package daemon

import (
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
	return g.balloons()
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
	kind := g.config.Text("type")
	return kind == "pv" || kind == "" && g.config.Text("builder") != "hvm" && g.config.Number("pvh", 0) == 0
}

// fits compares the running guest with its configuration: a copy made by another one would be another machine.
func (g *guest) fits() error {
	if g.running == nil {
		return nil
	}
	wrong := func(what, file, runs string) error {
		return fmt.Errorf("%s was not started with this configuration: %s is %s there, and %s in the running guest. Give the right file with --from, or correct it", g.definition.Name, what, file, runs)
	}
	if id := g.config.Text("uuid"); id != "" && !strings.EqualFold(id, g.running.UUID) {
		return wrong("uuid", id, g.running.UUID)
	}
	cards := g.config["vif"]
	if len(cards) != len(g.running.MACs) {
		return wrong("the number of network cards (vif)", fmt.Sprint(len(cards)), fmt.Sprint(len(g.running.MACs)))
	}
	for i, card := range cards {
		if mac, said := xlcfg.Option(card, "mac"); said && !strings.EqualFold(mac, g.running.MACs[i]) {
			return wrong(fmt.Sprintf("the MAC address of network card %d", i), mac, g.running.MACs[i])
		}
	}
	return nil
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
	for i, card := range cards {
		if _, said := xlcfg.Option(card, "mac"); said {
			continue
		}
		mac := newMAC()
		if g.running != nil {
			mac = g.running.MACs[i]
		}
		cards[i] = strings.TrimSuffix("mac="+mac+","+card, ",")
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
