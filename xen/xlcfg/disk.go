package xlcfg

import "strings"

// Disk is a disk of a guest, as xl-disk-configuration(5) describes it.
type Disk struct {
	Target   string // the device or file on this host; empty: there is no disc in the drive
	Format   string // raw, unless it is said
	Device   string // as the guest sees it, such as xvda
	Script   string // of the toolstack, for this disk; empty: its own
	CD       bool   // it is a CD drive
	ReadOnly bool
	Special  string // the setting because of which another one than this host's dom0 gives it to the guest
}

// On returns the configuration of the same disk on another device.
func (d Disk) On(target string) string {
	line := d.forGuest()
	if d.Script != "" {
		line += ",script=" + d.Script
	}
	return line + ",target=" + target
}

// Through returns the configuration of the same disk at a target that only the device model can open.
func (d Disk) Through(target string) string {
	return d.forGuest() + ",backendtype=qdisk,target=" + target
}

// forGuest returns the settings that say what the guest sees.
func (d Disk) forGuest() string {
	line := "format=raw,vdev=" + d.Device
	if d.CD {
		line += ",devtype=cdrom"
	}
	if d.ReadOnly {
		return line + ",access=ro"
	}
	return line + ",access=rw"
}

// HVM reports whether the guest has a device model.
func (c Config) HVM() bool { return c.Text("type") == "hvm" || c.Text("builder") == "hvm" }

// OnlyEmulated reports whether the guest can have none of Xen's own devices, and the host's own QEMU emulates the others with the rights of root.
func (c Config) OnlyEmulated() bool {
	confined := c.Number("dm_restrict", 0) != 0 || c.Text("device_model_user") != "" || c.Number("device_model_stubdomain_override", 0) != 0
	other := c.Text("device_model_override") != "" || c.Text("device_model_version") == "qemu-xen-traditional"
	return c.HVM() && c.Number("xen_platform_pci", 1) == 0 && !confined && !other
}

// Disks returns the guest's disks.
func (c Config) Disks() []Disk {
	disks := make([]Disk, 0, len(c["disk"]))
	for _, value := range c["disk"] {
		disks = append(disks, parseDisk(value))
	}
	return disks
}

// parseDisk reads parts such as "target=/dev/vg/db", of which the first four need no name: target, format, device and access. A target that is named
// takes all the rest.
func parseDisk(value string) Disk {
	d := Disk{Format: "raw"}
	if before, target, named := strings.Cut(value, "target="); named {
		d.Target, value = strings.TrimSpace(target), before
	}
	set := func(key, v string) {
		switch key {
		case "target":
			d.Target = v
		case "format":
			if v != "" {
				d.Format = v
			}
		case "vdev":
			var old bool
			d.Device, old = strings.CutSuffix(v, ":cdrom")
			d.CD = d.CD || old
		case "access":
			d.ReadOnly = v != "" && v != "w" && v != "rw"
		case "script":
			d.Script = v
		case "devtype", "backend", "backendtype":
			if v == "cdrom" {
				d.CD = true
			} else if v != "disk" && v != "phy" && v != "qdisk" {
				d.Special = key + "=" + v
			}
		}
	}
	positions := []string{"target", "format", "vdev", "access"}
	for _, old := range []string{"phy:", "file:", "tap:aio:", "raw:"} { // deprecated, and still in many files
		if rest, is := strings.CutPrefix(value, old); is {
			value, positions = rest, []string{"target", "vdev", "access"}
		}
	}
	for part := range strings.SplitSeq(value, ",") {
		part = strings.TrimSpace(part)
		key, v, named := strings.Cut(part, "=")
		switch {
		case named:
			set(strings.TrimSpace(key), strings.TrimSpace(v))
		case part == "cdrom":
			d.CD = true
		case part == "discard" || part == "no-discard" || part == "direct-io-safe": // what the pool serves does without
		case len(positions) > 0:
			if part != "" {
				set(positions[0], part)
			}
			positions = positions[1:]
		}
	}
	d.ReadOnly = d.ReadOnly || d.CD
	if strings.HasPrefix(d.Target, "/") || d.Target == "" {
		return d
	}
	d.Target = "/dev/" + d.Target
	return d
}
