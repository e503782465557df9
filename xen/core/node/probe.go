package node

import (
	"regexp"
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

// ProbeName matches the names that probe guests get.
var ProbeName = regexp.MustCompile(`^` + ProbePrefix + `(pvh|hvm)-[a-z2-7]{4}$`)

// IsProbe reports whether a VM is a probe guest.
func (n *Node) IsProbe(id model.VMID) bool {
	if !ProbeName.MatchString(n.VMName(id)) {
		return false
	}
	definition, _ := n.Definition(id)
	return strings.Contains(definition.Config, ProbeOption)
}
