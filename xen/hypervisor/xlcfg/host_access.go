package xlcfg

import (
	"maps"
	"slices"
	"strings"
)

// guestSettings describe only the virtual machine, whatever their values are.
var guestSettings = strings.Fields(`name uuid type builder memory maxmem vcpus maxvcpus cpus cpus_soft cpu_weight cap cpuid
	extra cmdline root bios on_poweroff on_reboot on_crash on_watchdog on_soft_reset tsc_mode timer_mode localtime rtc_timeoffset
	viridian acpi acpi_s3 acpi_s4 apic pae nx hpet hap vga stdvga videoram hdtype xen_platform_pci ms_vm_genid holdfast_agent
	max_grant_frames`)

// guestValues are the values with which some other settings are as harmless.
var guestValues = map[string][]string{
	"bootloader": {"pygrub"},
	"serial":     {"pty"},
	"firmware":   {"bios", "uefi", "seabios", "ovmf"},
	"boot":       {"c", "d", "n", "cd", "dc", "cn", "nc", "cdn", "dcn"},
	"usb":        {"0", "1"},
	"usbdevice":  {"tablet"},
	"vnc":        {"0"},
}

// guestNICOptions are the harmless options of a NIC.
var guestNICOptions = strings.Fields("mac bridge vlan model type mtu rate devid")

// HostAccess returns the names of the settings with which a configuration may have xl run a program, or open a file, device or port
// of dom0. A setting that is not known to be harmless counts. Disks other than CD drives do not: the caller has to replace them.
func (c Config) HostAccess() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(key string) bool {
		switch key {
		case "disk":
			return !slices.ContainsFunc(c.Disks(), func(d Disk) bool { return d.CD && (d.Target != "" || d.Script != "" || d.Special != "") })
		case "vif":
			return !slices.ContainsFunc(c[key], nicHasHostAccess)
		case QEMUOptions:
			return slices.Equal(c[key], c.LeanE1000Options())
		}
		other := func(value string) bool { return !slices.Contains(guestValues[key], value) }
		return slices.Contains(guestSettings, key) || !slices.ContainsFunc(c[key], other)
	})
}

func nicHasHostAccess(spec string) bool {
	return slices.ContainsFunc(strings.Split(spec, ","), func(option string) bool {
		key, _, _ := strings.Cut(strings.TrimSpace(option), "=")
		return key != "" && !slices.Contains(guestNICOptions, key)
	})
}

// EjectDiscs empties the CD drives of a configuration, and returns the paths that they had. Those could name any file of dom0.
func EjectDiscs(config string) (edited string, discs []string) {
	edited = EditList(config, "disk", func(_ int, spec string) (string, bool) {
		drive := Config{"disk": {spec}}.Disks()[0]
		if !drive.CD || drive.Target == "" {
			return spec, true
		}
		discs = append(discs, drive.Target)
		return Disk{Device: drive.Device, CD: true, ReadOnly: true}.On(""), true
	})
	return edited, discs
}
