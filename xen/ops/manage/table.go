package manage

import (
	"holdfast/xen/api"
)

// Requires says what a command asks of its caller, for the reference. name is that of its field in DoRequest.order. sometimesAdmin
// says that some of its requests need more than role. An unknown command has the role api.Nobody.
func Requires(name string) (role api.Role, sometimesAdmin, confirmed bool) {
	c := assemble(Config{}).runner.Commands[name]
	return c.Role, c.AdminIf != nil, c.Confirm != nil
}
