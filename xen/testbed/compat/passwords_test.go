package compat

import (
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// TestPasswordsInAMixedPool: a released member ends its sessions when a password changes, keeps the passwords when it writes the
// users, and ends a password when it removes its user.
func TestPasswordsInAMixedPool(t *testing.T) {
	t.Parallel()
	p, ctx := newPool(t, releasedProgram(t), todaysProgram(t), todaysProgram(t)), t.Context()
	p.found()
	setPassword := func(password string) {
		today := api.ServiceClient(api.Dial(p.b.socket()), holdfastv1connect.NewPasswordsClient)
		answer, err := today.Set(ctx, connect.NewRequest(&v1.SetPasswordRequest{User: "it", Role: "admin", Password: password}))
		require.NoError(t, err)
		require.Empty(t, answer.Msg.Unreached)
	}
	setPassword("first password")

	p.a.succeeds("console --enable")
	released := api.ServiceClient(api.Dial(p.a.socket()), holdfastv1connect.NewAccessClient)
	link, err := released.CreateLink(ctx, connect.NewRequest(&v1.CreateLinkRequest{User: "it"}))
	require.NoError(t, err)
	console, secret, _ := strings.Cut(link.Msg.Url, "/#login=")
	p.clients = &clients{Console: console, CA: link.Msg.CaPem}
	session, err := p.remoteAccess().LogIn(ctx, connect.NewRequest(&v1.LogInRequest{Secret: secret}))
	require.NoError(t, err)
	cookie, _, _ := strings.Cut(session.Header().Get("Set-Cookie"), ";")
	setPassword("second password")
	_, err = p.remoteAccess().WhoAmI(ctx, withHeader(&v1.WhoAmIRequest{}, "Cookie", cookie))
	require.ErrorContains(t, err, "This session has ended")

	p.a.succeeds("invite user it --role operator")
	p.b.awaitOutput("access list", "operator")
	require.Contains(t, p.b.succeeds("access list"), " yes\n")

	p.a.succeeds("access remove it")
	p.a.succeeds("invite user it --role viewer")
	p.b.awaitOutput("access list", "viewer")
	require.NotContains(t, p.b.succeeds("access list"), " yes\n")
}
