package daemontest

import (
	"holdfast/xen/api"
	"holdfast/xen/ops/manage"
)

// Requires tells tests outside xen what a command asks of its caller. name is that of its field in DoRequest.order.
func Requires(name string) (role api.Role, sometimesAdmin, confirmed bool) {
	return manage.Requires(name)
}
