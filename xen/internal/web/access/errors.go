package access

import (
	"errors"
	"fmt"

	"connectrpc.com/connect"
)

// The errors of this package carry their API code. One without a code means that the member cannot answer now.

// ErrRevoked is the cause with which a request is canceled when its caller loses access.
var ErrRevoked = errors.New("the caller's access has ended")

// ErrAnonymous is the answer to a request without a credential or cookie.
var ErrAnonymous = fail(connect.CodeUnauthenticated, "You are not logged in. "+newLink)

const newLink = `Get a link with "holdfast console", or ask an administrator for one.`

var (
	errSession    = fail(connect.CodeUnauthenticated, "This session has ended. "+newLink)
	errLink       = fail(connect.CodeUnauthenticated, "This link was already used, has expired, or is incomplete. "+newLink)
	errCredential = fail(connect.CodeUnauthenticated, `this log-in was revoked. Ask an administrator for a new token from "holdfast invite user"`)
	errInvitation = fail(connect.CodeUnauthenticated, `the token was already used or has expired. Ask for a new one from "holdfast invite user"`)
)

func fail(code connect.Code, format string, args ...any) error {
	return connect.NewError(code, fmt.Errorf(format, args...))
}
