package member

import (
	"fmt"
	"regexp"
)

var validName = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN._-]{0,62}$`)

// CheckName returns why a new member or a new pool cannot have a name, or nil. A valid one is safe in a path, on a command line and on
// a terminal. Earlier releases accepted any name, so it must not be applied to those that exist.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%.80q is not a valid name: use up to 63 letters, digits, dots, hyphens and underscores, and begin with a letter or digit", name)
	}
	return nil
}
