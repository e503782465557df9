package xlcfg

// Disk is a disk of a guest, as xl-disk-configuration(5) describes it.
type Disk struct {
	Target      string // the device or file on this host, or what Script makes one of; empty: there is no disc in the drive
	Format      string // raw, unless it is said
	Device      string // as the guest sees it, such as xvda
	Script      string // of the toolstack, for this disk; empty: its own
	CD          bool   // it is a CD drive
	ReadOnly    bool
	Special     string // the setting because of which another one than this host's dom0 gives it to the guest
	BackendType string // phy, qdisk, tap or standalone; empty: the toolstack chooses
	NoDiscard   bool   // the guest is not offered discard
	Untrusted   bool   // the guest is told to protect itself from the backend
}

// Disks returns the guest's disks. Of one that xl would reject it returns what can be read; Check names the mistake.
func (c Config) Disks() []Disk {
	disks := make([]Disk, len(c["disk"]))
	for i, spec := range c["disk"] {
		disks[i], _ = parseDisk(spec)
	}
	return disks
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
		line += ",access=ro"
	} else {
		line += ",access=rw"
	}
	if d.NoDiscard {
		line += ",no-discard"
	}
	if d.Untrusted {
		line += ",untrusted"
	}
	return line
}
