package admission

import (
	"cmp"
)

// RequireUEFI has the hosts without Holdfast's firmware object to a new VM. Another OVMF may run its installer, but then forgets
// where the installed system is.
func (s Survey) RequireUEFI() {
	for id, machine := range s {
		if !machine.UEFI {
			machine.Lacks = cmp.Or(machine.Lacks, "a new UEFI guest needs the package holdfast-firmware, and a daemon that knows it")
			s[id] = machine
		}
	}
}
