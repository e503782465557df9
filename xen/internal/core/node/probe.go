package node

import (
	"strings"

	"holdfast/engine/model"
)

// A probe guest of "holdfast qualify" is deleted without a confirmation, so its name alone must not identify it.
const (
	// ProbePrefix begins its name.
	ProbePrefix = "qualify-"
	// ProbeOption is on its kernel's command line.
	ProbeOption = "holdfast.probe=temporary"
)

// IsProbe reports whether a VM is a probe guest.
func (n *Node) IsProbe(id model.VMID) bool {
	if !strings.HasPrefix(n.VMName(id), ProbePrefix) {
		return false
	}
	definition, _ := n.Definition(id)
	return strings.Contains(definition.Config, ProbeOption)
}
