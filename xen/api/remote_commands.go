package api

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
)

// maxOrderID bounds what a remote caller can make a member remember. On the socket, maxLength allows more.
const maxOrderID = 128

// doRemote is Do for a caller on another machine.
func (s *Server) doRemote(ctx context.Context, caller Caller, r *v1.DoRequest) (*connect.Response[v1.DoResponse], error) {
	switch {
	case len(r.OrderId) > maxOrderID:
		return nil, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("orderId is longer than %d bytes", maxOrderID))
	case caller.Via != ViaBrowser:
	case !browserMayGive(r):
		return nil, DenyBrowser()
	case mayLockOutBrowsers(r):
		return nil, denyLockOut()
	case r.GetShowConfig() != nil:
		caller.Role = Operator // an administrator would see the guest's secrets
	}
	response, err := s.member.Do(ctx, caller.Principal, r)
	if strings.HasPrefix(response.GetNext(), "sudo ") { // that raises nobody's role on another machine
		response = proto.CloneOf(response) // the member keeps the original
		response.Next = ""
	}
	return answer(response, err)
}
