package member

import "holdfast/xen/base/names"

// CheckName returns why a new member or a new pool cannot have a name, or nil. A valid one is safe in a path, on a command line and on
// a terminal. Earlier releases accepted any name, so it must not be applied to those that exist.
func CheckName(name string) error { return names.Check(name) }
