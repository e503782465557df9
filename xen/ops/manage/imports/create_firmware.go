package imports

import (
	"cmp"
	"context"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/guestconfig"
)

// maxBIOSDiskBytes is how much of a disk an MBR partition table can describe.
const maxBIOSDiskBytes = 2 << 40

// prefersUEFI reports whether a command leaves the firmware open, and its VM would be better off with UEFI.
func prefersUEFI(asked *v1.CreateVM) bool {
	large := len(asked.DiskBytes) > 0 && asked.DiskBytes[0] > maxBIOSDiskBytes
	return asked.Firmware == "" && asked.MemoryMib >= guestconfig.MinUEFIMemoryMiB && (guestconfig.IsWindows(asked.Os) || large)
}

// chooseFirmware returns the firmware of a new VM. It must not be called in the loop.
func (m *Commands) chooseFirmware(ctx context.Context, asked *v1.CreateVM) (string, error) {
	if !prefersUEFI(asked) {
		return cmp.Or(asked.Firmware, guestconfig.BIOS), nil
	}
	hosts, err := m.admission.AskHosts(ctx, "")
	if err != nil {
		return "", err
	}
	var able model.NodeSet
	for id, machine := range hosts {
		if machine.UEFI {
			able = able.With(id)
		}
	}
	return runner.InLoop(m.node, func() string {
		seconds := m.node.Pool().Members().Hosts.Without(m.node.Self())
		if named := m.node.FindMember(asked.Second); seconds.Has(named) {
			seconds = model.Nodes(named)
		}
		if able.Has(m.node.Self()) && (seconds.Empty() || !(seconds & able).Empty()) {
			return guestconfig.UEFI
		}
		return guestconfig.BIOS
	})
}

// describeFirmware tells which firmware a new VM gets, if that depended on its hosts.
func describeFirmware(p *runner.Plan, asked *v1.CreateVM, firmware string) {
	switch {
	case !prefersUEFI(asked):
	case firmware == guestconfig.UEFI:
		p.Warning += " It boots with UEFI."
	default:
		p.Warning += " It boots with a BIOS, because not all of its hosts reported the package holdfast-firmware. " +
			"Its system may then use only 2 TiB of its first disk."
	}
}
