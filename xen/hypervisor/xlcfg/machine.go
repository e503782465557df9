package xlcfg

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The operating systems for which there is a Machine.
const (
	Linux   = "linux"
	Windows = "windows"
	// Windows2025 has Hyper-V's synthetic timers, without which Windows Server 2025 can hang. They rule out level ft.
	Windows2025 = "windows-2025"
)

// The emulated disk controllers.
const (
	IDE  = "ide"
	AHCI = "ahci"
)

// CDDrive is the name of a Machine's CD drive. libxl emulates one only in the first four places, also beside AHCI.
const CDDrive = "hdd"

// agentKey is Holdfast's own setting, which xl ignores. It says that the second serial port leads to QEMU's guest agent.
const agentKey = "holdfast_agent"

// Machine describes the virtual hardware of a new HVM guest, whether it is created or imported. Any installer has drivers for its
// devices, and a checkpoint can hold their state.
type Machine struct {
	OS          string // empty means Linux
	Controller  string // empty means IDE
	UEFI        bool
	ClockOffset int64 // how many seconds its real-time clock is ahead of UTC at first
}

// Setting is a line of xl.cfg(5). Value is in that syntax, with its quotes or brackets.
type Setting struct{ Key, Value string }

func (s Setting) String() string { return s.Key + " = " + s.Value }

// Check returns which field has a value that does not exist, or nil.
func (m Machine) Check() error {
	if !slices.Contains([]string{"", Linux, Windows, Windows2025}, m.OS) {
		return fmt.Errorf("there is no preset for %q. Use %s, %s or %s", m.OS, Linux, Windows, Windows2025)
	}
	if !slices.Contains([]string{"", IDE, AHCI}, m.Controller) {
		return fmt.Errorf("there is no disk controller %q. Use %s or %s", m.Controller, IDE, AHCI)
	}
	return nil
}

// IsWindows reports whether it is for any version of Windows.
func (m Machine) IsWindows() bool { return m.OS == Windows || m.OS == Windows2025 }

// EmulatedDisks returns the names of the disks that a guest can use without PV drivers. A CD drive takes the place of xvdd.
func (m Machine) EmulatedDisks(withCD bool) []string {
	names := []string{"xvda", "xvdb", "xvdc", "xvdd"}
	if withCD {
		names = names[:3]
	}
	if m.Controller == AHCI {
		names = append(names, "xvde", "xvdf")
	}
	return names
}

// Settings returns all but the name, sizes, disks and NICs.
func (m Machine) Settings() []Setting {
	settings := []Setting{
		{"boot", `"cd"`}, // from its disc only while its disk has no boot loader
		{"vga", `"stdvga"`},
		{"vnc", "0"},
		{"serial", `[ "pty", "pty" ]`},
		{agentKey, "1"},
		{"usb", "1"},
		{"usbdevice", `"tablet"`}, // makes the pointer follow that of a remote screen
		{"acpi_s3", "0"},          // a guest that sleeps or hibernates serves nobody
		{"acpi_s4", "0"},
		{"ms_vm_genid", `"generate"`}, // the daemon replaces the random ID before the guest runs
	}
	if m.UEFI {
		settings = append(settings, Setting{"bios", `"ovmf"`})
	}
	if m.Controller == AHCI {
		settings = append(settings, Setting{"hdtype", `"ahci"`})
	}
	// With crash_ctl, a blue screen turns the next suspension for a checkpoint into a crash, which cuts the memory dump short.
	switch m.OS {
	case Windows: // level ft refuses the reference counter
		settings = append(settings, Setting{"viridian", `[ "defaults", "!time_ref_count", "!crash_ctl" ]`})
	case Windows2025:
		settings = append(settings, Setting{"viridian", `[ "defaults", "reference_tsc", "synic", "stimer" ]`})
	}
	if m.ClockOffset != 0 {
		settings = append(settings, Setting{"rtc_timeoffset", Quote(strconv.FormatInt(m.ClockOffset, 10))}) // xl reads a minus sign only in a string
	}
	return settings
}

// String returns the settings, one in each line.
func (m Machine) String() string {
	var text strings.Builder
	for _, s := range m.Settings() {
		fmt.Fprintln(&text, s)
	}
	return text.String()
}

// HasAgentPort reports whether the guest's second serial port is for QEMU's guest agent.
func (c Config) HasAgentPort() bool {
	ports := c["serial"]
	return c.HVM() && c.Bool(agentKey, false) && len(ports) >= 2 && ports[1] == "pty"
}

// Gain is something that a Machine has, and an HVM guest lacks.
type Gain struct {
	What     string // a phrase such as "a CD drive"
	Settings []Setting
}

// Gains compares an HVM guest with a new Machine. It leaves out what the configuration has chosen on purpose.
func (c Config) Gains() (gains []Gain) {
	if !c.HVM() {
		return nil
	}
	unset := func(keys ...string) bool {
		return !slices.ContainsFunc(keys, func(key string) bool { return len(c[key]) > 0 })
	}
	add := func(lacks bool, what string, keys ...string) {
		if lacks {
			others := func(s Setting) bool { return !slices.Contains(keys, s.Key) }
			gains = append(gains, Gain{what, slices.DeleteFunc(Machine{}.Settings(), others)})
		}
	}
	hasScreen := cmp.Or(c.Text("vga"), "cirrus") != "none" && !c.Bool("nographic", false)
	onlyConsolePort := unset("serial") || slices.Equal(c["serial"], []string{"pty"})
	add(unset("ms_vm_genid"), "a VM Generation ID", "ms_vm_genid")
	add(unset(agentKey) && onlyConsolePort, "a port for the guest agent", "serial", agentKey)
	add(hasScreen && unset("vnc"), "no VNC port in dom0", "vnc")
	add(hasScreen && unset("usb", "usbdevice", "usbctrl", "usbversion"), "a mouse pointer that stays in place", "usb", "usbdevice")
	if c.HostQEMU() && unset(QEMUOptions) && slices.ContainsFunc(c["vif"], isE1000) {
		gains = append(gains, Gain{"faster checkpoints without PV drivers", []Setting{LeanE1000()}})
	}
	return gains
}
