package remote_test

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/pquerna/otp/totp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/base/password"
	"holdfast/xen/core/node"
	"holdfast/xen/testbed/daemontest"
)

const (
	firstPassword  = "first pässword"
	secondPassword = "second password"
	codeStep       = 30 * time.Second
)

var firstHash = sync.OnceValue(func() string { return password.Hash(firstPassword) })

func localPasswords(m *daemontest.Member) rpc.PasswordsClient {
	return api.ServiceClient(daemontest.Client(m.Socket), rpc.NewPasswordsClient)
}

func (p *pool) setPassword(r *v1.SetPasswordRequest) (unreached []string) {
	p.t.Helper()
	answer, err := localPasswords(p.A).Set(p.t.Context(), connect.NewRequest(r))
	require.NoError(p.t, err)
	return answer.Msg.Unreached
}

// addUser adds a user with firstPassword.
func (p *pool) addUser(user, role string) {
	p.t.Helper()
	p.setPassword(&v1.SetPasswordRequest{User: user, Role: role, Hash: firstHash()})
}

func logInBody(user, password, code string) string {
	return fmt.Sprintf(`{"user": %q, "password": %q, "code": %q}`, user, password, code)
}

func (p *pool) tryPassword(m *daemontest.Member, user, password, code string) reply {
	p.t.Helper()
	return p.anonymous(m).post(rpc.PasswordsLogInProcedure, logInBody(user, password, code))
}

func (p *pool) logIn(m *daemontest.Member, user, password, code string) caller {
	p.t.Helper()
	r := p.tryPassword(m, user, password, code)
	require.Len(p.t, r.Cookies(), 1, r.body)
	return p.anonymous(m).with("Cookie", r.Cookies()[0].Name+"="+r.Cookies()[0].Value)
}

// changePassword asks to give a user secondPassword.
func (c caller) changePassword(user, current string) reply {
	return c.post(rpc.PasswordsSetProcedure, fmt.Sprintf(`{"user": %q, "password": %q, "currentPassword": %q}`, user, secondPassword, current))
}

func (c caller) newTOTP() (secret string) {
	var answer v1.NewTOTPResponse
	require.NoError(c.t, protojson.Unmarshal([]byte(c.post(rpc.PasswordsNewTOTPProcedure, "{}").body), &answer))
	return answer.Secret
}

func (c caller) confirmTOTP(secret, code, current string) reply {
	return c.post(rpc.PasswordsConfirmTOTPProcedure, fmt.Sprintf(`{"secret": %q, "code": %q, "currentPassword": %q}`, secret, code, current))
}

func (p *pool) code(secret string, ahead time.Duration) string {
	code, err := totp.GenerateCode(secret, time.Now().Add(ahead))
	require.NoError(p.t, err)
	return code
}

// addAdminWithTOTP spends the current code, so the next one is a step ahead.
func (p *pool) addAdminWithTOTP(user string) (secret string) {
	p.addUser(user, "admin")
	c := p.browser(p.A, user, "")
	secret = c.newTOTP()
	require.Equal(p.t, ok, c.confirmTOTP(secret, p.code(secret, 0), firstPassword).StatusCode)
	return secret
}

func (p *pool) history(m *daemontest.Member) string { return fmt.Sprint(p.events(m)) }

func TestPasswordLogIn(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		refusal := p.tryPassword(p.A, "root", "", "")
		require.Equal(t, unauthorized, refusal.StatusCode, "no password is set")
		p.addUser("it", "operator")
		for user, typed := range map[string]string{"it": secondPassword, "root": "", "nobody": firstPassword} {
			r := p.tryPassword(p.A, user, typed, "")
			assert.Equal(t, refusal.body, r.body, user)
			assert.Empty(t, r.Cookies(), user)
		}

		c := p.logIn(p.W, "it", firstPassword, "")
		session := c.whoAmI()
		assert.Equal(t, []any{"operator", true, false}, []any{session.Role, session.HasPassword, session.HasTotp})
		assert.Contains(t, p.history(p.W), "it logged in to the console of w as operator with a password, from 127.0.0.1.")
		p.addUser("it", "operator") // the same hash again ends no session
		other, _ := p.open(c.handOff(p.B))
		assert.Equal(t, ok, other.status())
		c.post(rpc.AccessLogOutProcedure, "{}")
		assert.Equal(t, unauthorized, other.status())
	})
}

func TestInvalidPasswordsChangeNothing(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		for want, r := range map[string]*v1.SetPasswordRequest{
			"10 to 256 characters":       {User: "it", Role: "admin", Password: "short"},
			"the hash must begin":        {User: "it", Role: "admin", Hash: "$6$salt$hash"},
			"instead of a password":      {User: "it", Role: "admin", Hash: firstHash(), Password: firstPassword},
			"give a role":                {User: "it", Hash: firstHash()},
			"there is no role":           {User: "it", Role: "boss", Hash: firstHash()},
			"not a valid user name":      {Role: "admin", Hash: firstHash()},
			"already has the role admin": {User: "root", Role: "viewer", Hash: firstHash()},
		} {
			_, err := localPasswords(p.A).Set(t.Context(), connect.NewRequest(r))
			assert.ErrorContains(t, err, want)
		}
		shell := p.bearer("root", "admin")
		assert.Contains(t, shell.post(rpc.PasswordsSetProcedure, fmt.Sprintf(`{"user": "root", "hash": %q}`, firstHash())).body, "local socket")
		assert.NotRegexp(t, `"it"|"hasPassword": ?true`, shell.post(rpc.AccessListUsersProcedure, "{}").body)
	})
}

func TestWhoMayChangeAPassword(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.addUser("it", "admin")
		p.addUser("ward", "operator")
		admin, operator := p.browser(p.A, "it", ""), p.browser(p.A, "ward", "")
		var link v1.CreateLinkResponse
		require.NoError(t, protojson.Unmarshal([]byte(admin.post(rpc.AccessCreateLinkProcedure, `{"user": "root"}`).body), &link))
		linked, _ := p.open(link.Url)
		for name, r := range map[string]reply{
			"a first password":        p.browser(p.A, "guest", "operator").changePassword("guest", ""),
			"that of another user":    operator.changePassword("it", firstPassword),
			"another user's TOTP":     operator.post(rpc.PasswordsRemoveTOTPProcedure, `{"user": "it", "currentPassword": "`+firstPassword+`"}`),
			"with a wrong password":   operator.changePassword("ward", secondPassword),
			"with a credential alone": p.bearer("ward", "operator").changePassword("ward", ""),
			"with a session alone":    admin.changePassword("ward", ""),
			"with a session's link":   linked.changePassword("ward", ""),
		} {
			assert.Equal(t, http.StatusForbidden, r.StatusCode, name)
		}
		assert.Equal(t, ok, admin.changePassword("ward", firstPassword).StatusCode)
		assert.Equal(t, ok, p.bearer("it", "admin").changePassword("guest", "").StatusCode)
		root := p.browser(p.A, "root", "")
		assert.Equal(t, ok, root.changePassword("root", "").StatusCode)
		assert.Equal(t, ok, root.status(), "a first password ends no session")
		assert.Contains(t, p.history(p.A), "it set the password of ward.")
	})
}

func TestNewPasswordEndsSessions(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.addUser("ward", "viewer")
		shell, here, there := p.bearer("ward", "viewer"), p.browser(p.A, "ward", ""), p.logIn(p.B, "ward", firstPassword, "")
		handOff := there.handOff(p.W)
		require.Equal(t, ok, here.changePassword("ward", firstPassword).StatusCode)
		_, handedOff := p.open(handOff)
		assert.Equal(t, []int{unauthorized, unauthorized, unauthorized, ok}, []int{here.status(), there.status(), handedOff.StatusCode, shell.status()})
		assert.Equal(t, unauthorized, p.tryPassword(p.W, "ward", firstPassword, "").StatusCode)

		again := p.logIn(p.W, "ward", secondPassword, "")
		_, err := localPasswords(p.B).Remove(t.Context(), connect.NewRequest(&v1.RemovePasswordRequest{User: "ward"}))
		require.NoError(t, err)
		assert.Equal(t, unauthorized, again.status())
		assert.Equal(t, unauthorized, p.tryPassword(p.W, "ward", secondPassword, "").StatusCode)
	})
}

func TestRemovedUsersLoseTheirPasswords(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		var stored atomic.Value
		p.A.Hooks.Step = func(n *engine.Node) {
			stored.Store(n.Pool().Document(model.DocumentKey{Number: node.DocumentPasswords}).Data)
		}
		p.restart(p.A)
		p.remove("root")
		assert.Empty(t, stored.Load(), "a pool without passwords has no such document")
		for _, removal := range []*v1.RemoveUserRequest{{User: "it"}, {All: true}} {
			p.addUser("it", "admin")
			require.Contains(t, stored.Load(), firstHash())
			_, err := local(p.A).RemoveUser(t.Context(), connect.NewRequest(removal))
			require.NoError(t, err)
			assert.Equal(t, `{"format":1}`, stored.Load())
		}
	})
}

func TestWrongPasswordsAreSlowedDownAndLockNoAccount(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.addUser("it", "admin")
		c := p.browser(p.A, "it", "")
		for range 5 {
			require.Equal(t, unauthorized, p.tryPassword(p.A, "it", "wrong", "").StatusCode)
			require.Equal(t, http.StatusForbidden, c.changePassword("it", "wrong").StatusCode)
		}
		assert.Equal(t, http.StatusTooManyRequests, p.tryPassword(p.A, "it", firstPassword, "").StatusCode)
		assert.Contains(t, p.history(p.A), "Many log-ins from 127.0.0.1 have failed")
		time.Sleep(6 * time.Second)
		p.logIn(p.A, "it", firstPassword, "")
	})
}

func TestTOTPCountsOnlyOnceConfirmed(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.addUser("ward", "viewer")
		c := p.browser(p.A, "ward", "")
		secret := c.newTOTP()
		code := p.code(secret, 0)
		assert.Contains(t, c.confirmTOTP(secret, "12345", firstPassword).body, "clock")
		assert.Equal(t, http.StatusForbidden, c.confirmTOTP(secret, code, "").StatusCode)
		assert.Contains(t, p.browser(p.A, "root", "").confirmTOTP(secret, code, "").body, "needs a password first")
		p.logIn(p.B, "ward", firstPassword, "")

		require.Equal(t, ok, c.confirmTOTP(secret, code, firstPassword).StatusCode)
		r := p.tryPassword(p.B, "ward", firstPassword, "")
		assert.Regexp(t, `"codeRequired": ?true`, r.body)
		assert.Empty(t, r.Cookies())
		assert.Contains(t, p.tryPassword(p.B, "ward", firstPassword, code).body, "already used")

		admin := p.bearer("it", "admin")
		for _, path := range []string{rpc.PoolStatusProcedure, rpc.PoolEventsProcedure, rpc.OperationsListProcedure, rpc.AccessListUsersProcedure} {
			r := admin.post(path, "{}")
			require.Equal(t, ok, r.StatusCode, path)
			assert.NotRegexp(t, "argon2|"+firstPassword+"|"+secret, r.body, path)
		}

		assert.Equal(t, http.StatusForbidden, c.post(rpc.PasswordsRemoveTOTPProcedure, `{"user": "ward"}`).StatusCode)
		_, err := localPasswords(p.W).RemoveTOTP(t.Context(), connect.NewRequest(&v1.RemovePasswordRequest{User: "ward"}))
		require.NoError(t, err)
		p.logIn(p.B, "ward", firstPassword, "")
	})
}

func TestCodeWorksOnceInThePool(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		code := p.code(p.addAdminWithTOTP("it"), codeStep)
		statuses := make([]int, 3)
		var logIns sync.WaitGroup
		for i, m := range []*daemontest.Member{p.A, p.B, p.W} {
			logIns.Go(func() { statuses[i] = p.tryPassword(m, "it", firstPassword, code).StatusCode })
		}
		logIns.Wait()
		assert.ElementsMatch(t, []int{ok, unauthorized, unauthorized}, statuses)
	})
}

func TestWrongCodesAreLimited(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		secret := p.addAdminWithTOTP("it")
		p.tryPassword(p.A, "it", "wrong", "12345") // without the password, it does not count
		for range 5 {
			require.Contains(t, p.tryPassword(p.A, "it", firstPassword, "12345").body, "The code is wrong")
		}
		assert.Equal(t, http.StatusTooManyRequests, p.tryPassword(p.A, "it", firstPassword, p.code(secret, codeStep)).StatusCode)
		assert.Contains(t, p.history(p.A), "the right password, but a wrong code")

		p.setPassword(&v1.SetPasswordRequest{User: "it", Password: secondPassword})
		assert.True(t, p.logIn(p.A, "it", secondPassword, p.code(secret, codeStep)).whoAmI().HasTotp)
	})
}

func TestPasswordsWithoutQuorum(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		secret := p.addAdminWithTOTP("careful")
		p.addUser("it", "admin")
		p.addUser("reset", "admin")
		p.W.PowerOff()
		time.Sleep(5 * time.Second)
		assert.Equal(t, []string{"w"}, p.setPassword(&v1.SetPasswordRequest{User: "reset", Password: secondPassword}))
		p.A.PowerOff()
		p.B.PowerOff()
		p.W.PowerOn()
		p.link(p.W, "", "") // it waits for the listener

		code := p.code(secret, codeStep)
		plain, outdated := p.logIn(p.W, "it", firstPassword, ""), p.logIn(p.W, "reset", firstPassword, "")
		careful := p.logIn(p.W, "careful", firstPassword, code)
		for _, c := range []caller{plain, outdated, careful} {
			assert.Equal(t, "viewer", c.whoAmI().Role)
		}
		assert.Contains(t, p.tryPassword(p.W, "careful", firstPassword, code).body, "already used")
		assert.Contains(t, plain.changePassword("it", firstPassword).body, "no quorum")

		p.A.PowerOn()
		require.Eventually(t, func() bool { return p.W.Status().GetMajority() }, time.Minute, 10*time.Millisecond)
		time.Sleep(time.Second)
		assert.Equal(t, "admin", plain.whoAmI().Role)
		assert.Equal(t, "viewer", careful.whoAmI().Role, "the code may have been used elsewhere")
		assert.Equal(t, unauthorized, outdated.status())
	})
}
