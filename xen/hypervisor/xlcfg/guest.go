package xlcfg

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
)

// The types of guests.
const (
	TypePV  = "pv"
	TypePVH = "pvh"
	TypeHVM = "hvm"
)

// Type returns the type of the guest, which is TypePV unless the configuration says otherwise.
func (c Config) Type() string {
	kind, _ := guestType(c["type"], c["builder"]) // Check reports the error
	return kind
}

// guestType reads the settings type and builder. xl takes any prefix of a name for the first name that has it.
func guestType(kind, builder []string) (string, error) {
	var byType, byBuilder string
	if len(kind) > 0 {
		if byType = expand(kind[0], TypeHVM, TypePV, TypePVH); byType == "" {
			return TypePV, fmt.Errorf("there is no type %q; the types are pv, pvh and hvm", kind[0])
		}
	}
	if len(builder) > 0 {
		switch expand(builder[0], TypeHVM, "generic") {
		case TypeHVM:
			byBuilder = TypeHVM
		case "generic":
			byBuilder = TypePV
		default:
			return cmp.Or(byType, TypePV), fmt.Errorf("there is no builder %q; write type = \"pv\", \"pvh\" or \"hvm\" instead", builder[0])
		}
	}
	if byType != "" && byBuilder != "" && byType != byBuilder {
		return byType, errors.New("type and builder contradict each other; remove builder")
	}
	return cmp.Or(byType, byBuilder, TypePV), nil
}

// expand returns the first name that begins with a prefix, or nothing.
func expand(prefix string, names ...string) string {
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			return name
		}
	}
	return ""
}

// HVM reports whether the guest has a device model.
func (c Config) HVM() bool { return c.Type() == TypeHVM }

// UEFI reports whether the guest is an HVM guest that boots with OVMF. The setting firmware overrides bios if it names an implementation.
func (c Config) UEFI() bool {
	switch strings.ToLower(c.Text("firmware")) {
	case "uefi", "ovmf":
		return c.HVM()
	case "seabios", "rombios":
		return false
	}
	return c.HVM() && strings.EqualFold(c.Text("bios"), "ovmf")
}

// StubDomain reports whether the guest's device model runs in a domain of its own.
func (c Config) StubDomain() bool {
	return c.HVM() && c.Bool("device_model_stubdomain_override", false)
}

// TraditionalQEMU reports whether the guest's device model is Xen's old fork of QEMU, which has no QMP.
func (c Config) TraditionalQEMU() bool {
	return c.HVM() && c.Text("device_model_version") == "qemu-xen-traditional"
}

// HostQEMU reports whether an HVM guest's device model is the host's own QEMU, with the rights of root.
func (c Config) HostQEMU() bool {
	confined := c.Bool("dm_restrict", false) || c.Text("device_model_user") != "" || c.StubDomain()
	other := c.Text("device_model_override") != "" || c.TraditionalQEMU()
	return !confined && !other
}

// OnlyEmulated reports whether the guest can have none of Xen's own devices, and the HostQEMU emulates the others.
func (c Config) OnlyEmulated() bool {
	return c.HVM() && !c.Bool("xen_platform_pci", true) && c.HostQEMU()
}

// defaultMemoryMiB is what libxl gives a guest whose configuration names no memory.
const defaultMemoryMiB = 32

// MaxMemoryMiB returns the most memory that the guest can have.
func (c Config) MaxMemoryMiB() uint64 {
	var nodes uint64
	for _, value := range c["vnuma"] {
		if size, there := Option(value, "size"); there {
			nodes += uint64(leadingNumber(size))
		}
	}
	return c.Number("maxmem", cmp.Or(nodes, c.Number("memory", defaultMemoryMiB)))
}

// VCPUs returns how many vCPUs the guest has online when it starts, and how many it can have. The latter is 0 if only
// the vNUMA nodes say it.
func (c Config) VCPUs() (online, most uint64) {
	online, most = max(c.Number("vcpus", 1), 1), c.Number("maxvcpus", 0)
	if most == 0 && len(c["vnuma"]) == 0 {
		most = online
	}
	return online, most
}

// leadingNumber returns the decimal number with which a text begins, or 0.
func leadingNumber(text string) (n uint32) {
	_, _ = fmt.Sscanf(text, "%d", &n) // n stays 0
	return n
}
