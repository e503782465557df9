// Package names has the rule for the names that operators give to pools, members, VMs, groups, sites and backup destinations. A valid
// name is safe in a path, on a command line, on a terminal and in Xen's hotplug scripts.
//
// Earlier releases accepted other names, so the rule must not be applied to those that exist. The package has no state.
package names

import (
	"fmt"
	"regexp"
	"unicode/utf8"
)

const (
	// Dom0 is the name that libxl reserves for the host's own domain.
	Dom0 = "Domain-0"
	// MaxVMBytes limits the name of a VM: the sockets of its disks are named after it, and the path of a socket has 107 bytes.
	MaxVMBytes = 80
	// maxCharacters limits all other names.
	maxCharacters = 63
)

var pattern = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN._-]*$`)

// Check returns why a new name is not valid, or nil.
func Check(name string) error {
	return check(name, utf8.RuneCountInString(name), maxCharacters)
}

// CheckVM is Check for a VM.
func CheckVM(name string) error {
	if name == Dom0 {
		return fmt.Errorf("%q is not a valid name: Xen reserves it for the host's own domain", name)
	}
	return check(name, len(name), MaxVMBytes)
}

func check(name string, length, limit int) error {
	if length > limit || !pattern.MatchString(name) {
		return fmt.Errorf("%.80q is not a valid name: use up to %d letters, digits, dots, hyphens and underscores, "+
			"and begin with a letter or digit", name, limit)
	}
	return nil
}
