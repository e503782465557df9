package remote_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member"
)

// installA gives a the set-up password firstPassword.
func (p *pool) installA() {
	address := netip.MustParseAddrPort(p.A.Status().Members[0].Addresses["mgmt"])
	p.A.Stop()
	config, _ := p.A.Install(member.Network{Management: address.Addr().String(), Port: int(address.Port())})
	require.NoError(p.t, os.WriteFile(filepath.Join(filepath.Dir(config), "setup-password"), []byte(firstHash()+"\n"), 0o600))
	p.A.Start()
	time.Sleep(10 * time.Second)
}

func (p *pool) replaceFirstPassword(code, replacement string) reply {
	body := fmt.Sprintf(`{"user": "admin", "password": %q, "code": %q, "newPassword": %q}`, firstPassword, code, replacement)
	return p.anonymous(p.B).post(rpc.PasswordsLogInProcedure, body)
}

func TestFirstPasswordHasToBeReplaced(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.installA()
		p.addUser("admin", "admin")
		r := p.tryPassword(p.B, "admin", firstPassword, "")
		require.Contains(t, r.body, "newPasswordRequired")
		require.Empty(t, r.Cookies())
		list, err := local(p.B).ListUsers(t.Context(), connect.NewRequest(&v1.ListUsersRequest{}))
		require.NoError(t, err)
		isMarked := func(u *v1.User) bool { return u.Name == "admin" && u.NewPasswordRequired }
		require.True(t, slices.ContainsFunc(list.Msg.Users, isMarked))

		require.Contains(t, p.replaceFirstPassword("", firstPassword).body, "must differ")
		require.Contains(t, p.replaceFirstPassword("", "short").body, "10 to 256 characters")
		_, err = localPasswords(p.W).Set(t.Context(), connect.NewRequest(&v1.SetPasswordRequest{User: "admin", Password: firstPassword}))
		require.ErrorContains(t, err, "must differ")

		cookies := p.replaceFirstPassword("", secondPassword).Cookies()
		require.Len(t, cookies, 1)
		require.Equal(t, "admin", p.anonymous(p.B).with("Cookie", cookies[0].Name+"="+cookies[0].Value).whoAmI().Role)
		require.Equal(t, unauthorized, p.tryPassword(p.A, "admin", firstPassword, "").StatusCode)
		p.restart(p.A)
		p.logIn(p.A, "admin", secondPassword, "")
	})
}

// The account is as an earlier release has left it, with TOTP and an open session.
func TestFirstPasswordOfAnExistingPool(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		secret := p.addAdminWithTOTP("admin")
		earlier := p.logIn(p.B, "admin", firstPassword, p.code(secret, codeStep))
		p.installA()
		time.Sleep(2 * codeStep)

		require.Contains(t, p.replaceFirstPassword("", secondPassword).body, "codeRequired")
		code := p.code(secret, 0)
		require.Contains(t, p.tryPassword(p.B, "admin", firstPassword, code).body, "newPasswordRequired")
		require.Len(t, p.replaceFirstPassword(code, secondPassword).Cookies(), 1)
		require.Equal(t, unauthorized, earlier.status())
		require.Contains(t, p.tryPassword(p.B, "admin", secondPassword, "").body, "codeRequired")
	})
}

func TestFirstPasswordAdmitsAViewerWithoutQuorum(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.installA()
		p.addUser("admin", "admin")
		p.switchOff(p.A)
		p.switchOff(p.W)
		require.Contains(t, p.replaceFirstPassword("", secondPassword).body, "no quorum")
		session := p.logIn(p.B, "admin", firstPassword, "")
		p.bringBack(p.W)
		require.True(t, p.B.Status().Majority)
		require.Equal(t, "viewer", session.whoAmI().Role)
	})
}
