package guestconfig

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/openvswitch"
	"holdfast/xen/network/vlan"
)

func (xl) Edit(config string, e Edit) (string, error) {
	text := xlText(config)
	c, err := xlcfg.Parse(config)
	if err != nil {
		return "", err
	}
	if len(c["vnuma"]) > 0 && cmp.Or(e.MemoryMiB, e.MaxMemoryMiB, e.VCPUs, e.MaxVCPUs) != 0 {
		return "", errors.New("the VM has vNUMA nodes, which have to change with its memory and vCPUs. Edit its configuration, and use --from")
	}
	text.setWithMaximum("memory", e.MemoryMiB, "maxmem", e.MaxMemoryMiB)
	text.setWithMaximum("vcpus", e.VCPUs, "maxvcpus", e.MaxVCPUs)
	for _, which := range e.RemoveNICs {
		err = cmp.Or(err, text.removeNIC(which))
	}
	for _, spec := range e.AddNICs {
		err = cmp.Or(err, text.addNIC(spec))
	}
	for _, change := range e.SetNICs {
		err = cmp.Or(err, text.setNIC(change))
	}
	for _, name := range e.RemoveDisks {
		err = cmp.Or(err, text.removeDisk(name))
	}
	if e.Disc != nil {
		err = cmp.Or(err, text.changeDisc(*e.Disc))
	}
	if e.Boot != "" {
		err = cmp.Or(err, text.setBoot(e.Boot))
	}
	if e.ClockOffset != nil {
		text.setClock(*e.ClockOffset)
	}
	if e.GrantFrames != 0 {
		text = xlText(xlcfg.SetNumber(string(text), xlcfg.GrantFrames, e.GrantFrames))
	}
	for _, d := range e.AddDisks {
		if !driveName.MatchString(d.Name) {
			return "", fmt.Errorf("%q is not the name of a disk. Use one such as xvdb", d.Name)
		}
		text = xlText(xlcfg.AppendToList(string(text), "disk", xlcfg.Disk{Device: d.Name}.On(d.Target)))
	}
	return string(text), err
}

// xlText is a configuration that xlcfg.Parse accepts, and that is being edited.
type xlText string

func (t *xlText) parsed() xlcfg.Config {
	c, _ := xlcfg.Parse(string(*t))
	return c
}

func (t *xlText) setWithMaximum(key string, value uint64, maxKey string, maximum uint64) {
	c := t.parsed()
	if old := c.Number(maxKey, 0); maximum == 0 && old != 0 && (old == c.Number(key, 0) || old < value) {
		maximum = value
	}
	if value != 0 {
		*t = xlText(xlcfg.SetNumber(string(*t), key, value))
	}
	if maximum != 0 {
		*t = xlText(xlcfg.SetNumber(string(*t), maxKey, maximum))
	}
}

func (t *xlText) setClock(offset int64) {
	if t.parsed().Bool("localtime", false) {
		*t = xlText(xlcfg.SetNumber(string(*t), "localtime", 0))
	}
	*t = xlText(xlcfg.SetText(string(*t), "rtc_timeoffset", strconv.FormatInt(offset, 10)))
}

// findNIC returns the index of the NIC with a number or a MAC address.
func findNIC(nics []xlcfg.NIC, which string) (int, error) {
	at := slices.IndexFunc(nics, func(nic xlcfg.NIC) bool {
		return strconv.Itoa(nic.ID) == which || nic.MAC != "" && strings.EqualFold(nic.MAC, which)
	})
	if at < 0 {
		return 0, fmt.Errorf("the VM has no NIC %q. Specify its number, counted from 0, or its MAC address", which)
	}
	return at, nil
}

// removeNIC gives the NICs after the removed one a devid, because guests name their interfaces after it.
func (t *xlText) removeNIC(which string) error {
	nics := t.parsed().NICs()
	at, err := findNIC(nics, which)
	if err != nil {
		return err
	}
	t.forgetBridge(nics[at])
	*t = xlText(xlcfg.EditList(string(*t), "vif", func(i int, spec string) (string, bool) {
		if _, pinned := xlcfg.Option(spec, "devid"); i > at && !pinned {
			spec = xlcfg.SetOption(spec, "devid", strconv.Itoa(nics[i].ID))
		}
		return spec, i != at
	}))
	return nil
}

// nicOptions are those of xl-network-configuration(5). xl skips any other, so a misspelt bridge= would mean the default bridge.
var nicOptions = strings.Fields("mac bridge gatewaydev type model vifname script ip backend rate devid mtu vlan trusted untrusted")

func (t *xlText) addNIC(spec string) error {
	for option := range strings.SplitSeq(spec, ",") {
		if key, _, _ := strings.Cut(strings.TrimLeft(option, " "), "="); !slices.Contains(nicOptions, key) {
			return fmt.Errorf("a NIC has no option %q. Write it as in xl.cfg(5), such as bridge=xenbr1,vlan=30", key)
		}
	}
	if vlans, given := xlcfg.Option(spec, "vlan"); given && vlans == "" {
		return errors.New("the option vlan needs a number, as in vlan=30. Leave it out for a NIC without a VLAN")
	}
	mac, given := xlcfg.Option(spec, "mac")
	if !given {
		mac = newMAC()
	}
	parsed, err := net.ParseMAC(mac)
	if err != nil || len(parsed) != 6 || parsed[0]&1 != 0 || slices.Max(parsed) == 0 {
		return fmt.Errorf("%q is not the MAC address of a NIC", mac)
	}
	spec = xlcfg.SetOption(spec, "mac", parsed.String())
	if err := checkNewNIC(spec); err != nil {
		return err
	}
	nics, id := t.parsed().NICs(), 0
	for _, nic := range nics {
		id = max(id, nic.ID+1)
	}
	if _, pinned := xlcfg.Option(spec, "devid"); !pinned && id != len(nics) {
		spec = xlcfg.SetOption(spec, "devid", strconv.Itoa(id))
	}
	*t = xlText(xlcfg.AppendToList(string(*t), "vif", spec))
	return nil
}

// wholeMAC matches the addresses that xl reads completely. It silently fills any other with zeros.
var wholeMAC = regexp.MustCompile(`^(?i)(0x)?[0-9a-f]{1,2}([^0-9a-f](0x)?[0-9a-f]{1,2}){5}$`)

// checkNewNIC refuses a NIC that would not get the address or the VLANs that it seems to have.
func checkNewNIC(spec string) error {
	if mac, _ := xlcfg.Option(spec, "mac"); mac != "" && !wholeMAC.MatchString(mac) {
		return fmt.Errorf("the MAC address %q would be misread by xl. Write it as in 00:16:3e:12:34:56", mac)
	}
	nic := xlcfg.Config{"vif": {spec}}.NICs()[0]
	if nic.OpenVSwitch() && nic.Bridge != "" && !openvswitch.ValidNetwork(nic.Bridge) {
		return fmt.Errorf("%q is not valid for Open vSwitch. Write bridge=NAME, NAME.TAG or NAME:TRUNK:TRUNK, with VLANs up to 4095", nic.Bridge)
	}
	_, err := vlan.Parse(nic.VLAN)
	return err
}

func (t *xlText) removeDisk(name string) error {
	at := slices.IndexFunc(t.parsed().Disks(), func(d xlcfg.Disk) bool { return d.Device == name })
	if at < 0 {
		return fmt.Errorf("the VM has no disk %q", name)
	}
	*t = xlText(xlcfg.EditList(string(*t), "disk", func(i int, spec string) (string, bool) { return spec, i != at }))
	return nil
}

func (t *xlText) changeDisc(image string) error {
	disks := t.parsed().Disks()
	at := slices.IndexFunc(disks, func(d xlcfg.Disk) bool { return d.CD })
	if at < 0 {
		return errors.New("the VM has no CD drive. Add one to its configuration with holdfast config --from")
	}
	*t = xlText(xlcfg.EditList(string(*t), "disk", func(i int, spec string) (string, bool) {
		if i == at {
			spec = xlcfg.Disk{Device: disks[at].Device, CD: true, ReadOnly: true}.On(image)
		}
		return spec, true
	}))
	return nil
}

func (xl) Inherit(config, replaced string) (string, error) {
	if len(config) > model.MaxDocument {
		return "", errTooLarge
	}
	c, err := xlcfg.Parse(config)
	if err = cmp.Or(xlcfg.Check(config), err); err != nil {
		return "", err
	}
	old, err := xlcfg.Parse(replaced)
	if err != nil {
		return "", err
	}
	for _, spec := range c["vif"] {
		if err := checkNewNIC(spec); err != nil && !slices.Contains(old["vif"], spec) {
			return "", err
		}
	}
	if c.Text("uuid") == "" && old.Text("uuid") != "" {
		config = xlcfg.SetText(config, "uuid", old.Text("uuid"))
	}
	nics := c.NICs()
	predecessors := matchNICs(nics, old.NICs())
	return xlcfg.EditList(config, "vif", func(i int, spec string) (string, bool) {
		nic, before := nics[i], predecessors[i]
		if nic.MAC == "" {
			spec = xlcfg.SetOption(spec, "mac", cmp.Or(before.MAC, newMAC()))
		}
		if inheritsVLAN(nic, before) {
			spec = xlcfg.SetOption(spec, "vlan", before.VLAN)
		}
		return spec, true
	}), nil
}

func inheritsVLAN(nic, before xlcfg.NIC) bool {
	return nic.VLAN == "" && before.VLAN != "" && before.Bridge == nic.Bridge
}

func (xl) Ignored(config, replaced string) (sentences []string) {
	if _, overridden := xlcfg.Compact(config); len(overridden) > 0 {
		sentences = append(sentences, fmt.Sprintf("The file sets %s more than once, and only the last line of a setting has an effect.",
			strings.Join(overridden, ", ")))
	}
	c, _ := xlcfg.Parse(config) // Inherit has accepted both
	old, _ := xlcfg.Parse(replaced)
	nics := c.NICs()
	for i, before := range matchNICs(nics, old.NICs()) {
		if inheritsVLAN(nics[i], before) {
			sentences = append(sentences, fmt.Sprintf("NIC %d keeps vlan=%s, although the file omits it. To remove that, use --set-nic %[1]d,vlan=none.",
				nics[i].ID, before.VLAN))
		}
	}
	return sentences
}

func (xl) Compact(config string) string {
	compacted, _ := xlcfg.Compact(config)
	return compacted
}

// matchNICs returns the old NIC that each new one stands for, or a zero one.
func matchNICs(nics, old []xlcfg.NIC) []xlcfg.NIC {
	found, matched := make([]xlcfg.NIC, len(nics)), make([]bool, len(nics))
	for _, same := range []func(a, b xlcfg.NIC) bool{ // the strongest evidence first
		func(a, b xlcfg.NIC) bool { return a.MAC != "" && a.MAC == b.MAC },
		func(a, b xlcfg.NIC) bool { return a.MAC == "" && a.Bridge == b.Bridge && a.VLAN == b.VLAN },
		func(a, b xlcfg.NIC) bool { return a.MAC == "" && a.Bridge == b.Bridge },
		func(a, b xlcfg.NIC) bool { return a.MAC == "" && a.ID == b.ID },
	} {
		for i, nic := range nics {
			if at := slices.IndexFunc(old, func(b xlcfg.NIC) bool { return same(nic, b) }); at >= 0 && !matched[i] {
				found[i], matched[i] = old[at], true
				old = slices.Delete(old, at, at+1)
			}
		}
	}
	return found
}

// publicSettings cannot hold a secret. Any other one may, as vncpasswd, vfb, the kernel's command line and QEMU's arguments do.
var publicSettings = strings.Fields(`name uuid type builder memory maxmem vcpus maxvcpus cpus cpuid vif disk kernel ramdisk bootloader
	firmware bios boot on_poweroff on_reboot on_crash on_watchdog tsc_mode viridian vnc vnclisten vga serial xen_platform_pci acpi_s3 acpi_s4
	hdtype ms_vm_genid holdfast_agent holdfast_pass_bpdus localtime rtc_timeoffset max_grant_frames`)

const hidden = "(hidden)"

func (xl) Redact(config string) string {
	c, _ := xlcfg.Parse(config)
	return redact(c, hidden)
}

func (xl) Mask(config string) string {
	c, err := xlcfg.Parse(config)
	if err != nil {
		return config
	}
	return redact(c, xlcfg.Quote(hidden)) + "\n" // Diff would ignore an empty text
}

// redact returns a configuration with a placeholder for the value of each setting that is not public.
func redact(c xlcfg.Config, placeholder string) string {
	var text strings.Builder
	for i, d := range c.Disks() {
		if d.Target != "" && !filepath.IsAbs(d.Target) { // a URL may have a password
			c["disk"][i] = d.On(hidden)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(c)) {
		values := c[key]
		_, notNumber := strconv.ParseUint(c.Text(key), 0, 64)
		switch {
		case !slices.Contains(publicSettings, key):
			fmt.Fprintf(&text, "%s = %s\n", key, placeholder)
		case len(values) != 1 || key == "vif" || key == "disk":
			text.WriteString(xlList(key, values))
		case notNumber != nil:
			fmt.Fprintf(&text, "%s = %s\n", key, xlcfg.Quote(values[0]))
		default:
			fmt.Fprintf(&text, "%s = %s\n", key, values[0])
		}
	}
	return text.String()
}
