package api

import (
	"errors"
	"slices"

	"connectrpc.com/connect"

	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// A browser is easier to attack and to misclick than a shell. So whatever its role, it cannot lose data, supply something that a host
// opens or runs as root, or get a credential that could. Which commands of Do it may give, the member decides.

var notForBrowsers = []string{
	rpc.PoolInviteProcedure, rpc.PoolHaltProcedure, rpc.PoolGoOnProcedure, rpc.AccessInviteUserProcedure, downloadPath, uploadPath,
}

func checkBrowserRoute(caller Caller, path string) error {
	if caller.Via == ViaBrowser && slices.Contains(notForBrowsers, path) {
		return DenyBrowser()
	}
	return nil
}

// DenyBrowser returns the error for something that no browser may do.
func DenyBrowser() error {
	return connect.NewError(connect.CodePermissionDenied, errors.New("the console may not do that; use the command line"))
}
