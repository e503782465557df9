package remote_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// checkAndRun sends a request as a dry run and then for real, as the console does. It requires that the dry run changes nothing, and
// that both have the same outcome. fields is the request without its braces.
func (c caller) checkAndRun(path, fields string) reply {
	c.t.Helper()
	state := func() string {
		users, err := local(c.A).ListUsers(c.t.Context(), connect.NewRequest(&v1.ListUsersRequest{}))
		require.NoError(c.t, err)
		return fmt.Sprint(users.Msg, len(c.events(c.A)), c.status())
	}
	time.Sleep(15 * time.Second) // for the limit on wrong passwords, and for the copies of earlier events
	before := state()
	checked := c.post(path, `{"dryRun": true, `+fields+`}`)
	require.Equal(c.t, before, state(), "the dry run of %s has changed something", fields)
	done := c.post(path, "{"+fields+"}")
	require.Equal(c.t, done.StatusCode, checked.StatusCode, "%s: %s", fields, checked.body)
	if done.StatusCode != ok {
		require.Equal(c.t, done.body, checked.body)
	}
	return done
}

func (c caller) removeUser(user string) reply {
	c.t.Helper()
	return c.checkAndRun(rpc.AccessRemoveUserProcedure, fmt.Sprintf(`"user": %q`, user))
}

func (c caller) removePassword(user string) reply {
	c.t.Helper()
	return c.checkAndRun(rpc.PasswordsRemoveProcedure, fmt.Sprintf(`"user": %q, "currentPassword": %q`, user, firstPassword))
}

func TestRemovalRefusesANamesake(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		admin := p.bearer("script", "admin")
		preview := func() string {
			var checked v1.RemoveUserResponse
			r := admin.post(rpc.AccessRemoveUserProcedure, `{"user": "anna", "dryRun": true}`)
			require.NoError(t, protojson.Unmarshal([]byte(r.body), &checked))
			return fmt.Sprintf(`{"user": "anna", "identity": %q}`, checked.Identity)
		}
		p.addUser("anna", "viewer")
		confirmation := preview()
		p.remove("anna")
		p.addUser("anna", "viewer")
		require.Contains(t, admin.post(rpc.AccessRemoveUserProcedure, confirmation).body, "anna is no longer the one")
		require.True(t, p.admits("anna", firstPassword))

		confirmation = preview()
		p.setPassword(&v1.SetPasswordRequest{User: "anna", Password: secondPassword})
		require.Equal(t, ok, admin.post(rpc.AccessRemoveUserProcedure, confirmation).StatusCode, "she is still the same user")
		require.False(t, p.admits("anna", secondPassword))
	})
}

func TestDryRunsAgreeWithTheirChanges(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.addUser("it", "admin")
		p.addUser("ward", "viewer")
		admin := p.logIn(p.A, "it", firstPassword, "")
		secret := admin.newTOTP()
		proof := fmt.Sprintf(`, "currentPassword": %q`, firstPassword)
		newPassword := fmt.Sprintf(`, "password": %q`, secondPassword)
		for _, c := range []struct{ path, fields, refusal string }{
			{rpc.AccessCreateLinkProcedure, `"user": "Anna Müller", "role": "viewer"`, "not a valid user name"},
			{rpc.AccessCreateLinkProcedure, `"user": "ward", "role": "admin"`, "ward has the role viewer"},
			{rpc.AccessCreateLinkProcedure, `"user": "Ward", "role": "viewer"`, "only in case"},
			{rpc.AccessCreateLinkProcedure, `"user": "ward", "role": "viewer"`, ""},
			{rpc.AccessCreateLinkProcedure, `"user": "guest", "role": "viewer"`, ""},
			{rpc.PasswordsSetProcedure, `"user": "Anna Müller", "role": "viewer"` + newPassword + proof, "not a valid user name"},
			{rpc.PasswordsSetProcedure, `"user": "anna", "role": "viewer", "password": "short"` + proof, "10 to 256"},
			{rpc.PasswordsSetProcedure, `"user": "anna", "role": "viewer"` + newPassword, "current password is wrong"},
			{rpc.PasswordsSetProcedure, `"user": "anna", "role": "viewer"` + newPassword + proof, ""},
			{rpc.PasswordsSetProcedure, `"user": "guest"` + newPassword + proof, ""},
			{rpc.PasswordsConfirmTOTPProcedure, fmt.Sprintf(`"secret": %q, "code": "12345"`, secret) + proof, "The code is wrong"},
			{rpc.PasswordsRemoveTOTPProcedure, `"user": "it"`, "current password is wrong"},
			{rpc.PasswordsRemoveProcedure, `"user": "nobody"` + proof, "there is no user"},
			{rpc.PasswordsRemoveProcedure, `"user": "anna"` + proof, ""},
			{rpc.AccessRemoveUserProcedure, `"user": "nobody"`, "there is no user"},
			{rpc.AccessRemoveUserProcedure, `"user": "anna"`, ""},
		} {
			r := admin.checkAndRun(c.path, c.fields)
			assert.Equal(t, c.refusal == "", r.StatusCode == ok, "%s: %s", c.fields, r.body)
			assert.Contains(t, r.body, c.refusal)
		}
		enrolment := fmt.Sprintf(`"secret": %q, "code": %q`, secret, p.code(secret, codeStep)) + proof
		assert.Equal(t, ok, admin.checkAndRun(rpc.PasswordsConfirmTOTPProcedure, enrolment).StatusCode)
		assert.Equal(t, ok, admin.checkAndRun(rpc.PasswordsRemoveTOTPProcedure, `"user": "it"`+proof).StatusCode)

		shell := p.bearer("script", "admin")
		assert.Equal(t, http.StatusBadRequest, shell.post(rpc.AccessRemoveUserProcedure, `{"all": true, "dryRun": true}`).StatusCode)
		assert.Equal(t, ok, shell.status())
	})
}

func TestBrowserCannotLockOutTheLastAdmin(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		// Nobody has a password yet, so the sessions are all there is.
		root := p.browser(p.A, "root", "")
		var link v1.CreateLinkResponse
		require.NoError(t, protojson.Unmarshal([]byte(root.post(rpc.AccessCreateLinkProcedure, `{"user": "guest", "role": "admin"}`).body), &link))
		guest, _ := p.open(link.Url)
		assert.Contains(t, root.removeUser("root").body, "would end your session")
		assert.Contains(t, root.removePassword("root").body, "would end your session")
		assert.Contains(t, guest.removeUser("root").body, "would end your session", "root has made its link")
		assert.Equal(t, ok, root.removeUser("guest").StatusCode)

		p.addUser("it", "admin")
		p.addUser("ward", "operator")
		it := p.logIn(p.A, "it", firstPassword, "")
		for _, r := range []reply{it.removeUser("it"), it.removePassword("it"), root.removeUser("it"), root.removePassword("it")} {
			assert.Contains(t, r.body, "it is the last admin who can log in")
		}

		shell := p.bearer("it", "admin")
		assert.Contains(t, it.removeUser("it").body, "last admin")
		assert.Equal(t, ok, it.removePassword("it").StatusCode, "its credential can create a link")
		assert.Equal(t, ok, root.removeUser("root").StatusCode)
		assert.Equal(t, ok, shell.post(rpc.AccessRemoveUserProcedure, `{"user": "it"}`).StatusCode, "the command line may")
	})
}

func TestTwoAdminsCannotBothRemoveThemselves(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.addUser("first", "admin")
		p.addUser("second", "admin")
		admins := []caller{p.logIn(p.A, "first", firstPassword, ""), p.logIn(p.B, "second", firstPassword, "")}
		statuses := make([]int, 2)
		var removals sync.WaitGroup
		for i, user := range []string{"first", "second"} {
			removals.Go(func() {
				statuses[i] = admins[i].post(rpc.AccessRemoveUserProcedure, fmt.Sprintf(`{"user": %q}`, user)).StatusCode
			})
		}
		removals.Wait()
		assert.ElementsMatch(t, []int{ok, http.StatusBadRequest}, statuses)
	})
}

func TestOneAdminKeepsAPasswordWhileAnotherIsRemoved(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.addUser("first", "admin")
		p.addUser("second", "admin")
		first, second := p.logIn(p.A, "first", firstPassword, ""), p.logIn(p.B, "second", firstPassword, "")
		statuses := make([]int, 2)
		var removals sync.WaitGroup
		removals.Go(func() { statuses[0] = first.post(rpc.AccessRemoveUserProcedure, `{"user": "first"}`).StatusCode })
		removals.Go(func() {
			statuses[1] = second.post(rpc.PasswordsRemoveProcedure, fmt.Sprintf(`{"user": "second", "currentPassword": %q}`, firstPassword)).StatusCode
		})
		removals.Wait()
		assert.ElementsMatch(t, []int{ok, http.StatusBadRequest}, statuses)
	})
}

func TestNamesAndPasswordsAsPeopleTypeThem(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.setPassword(&v1.SetPasswordRequest{User: "anna", Role: "viewer", Password: "\uFEFF" + firstPassword})
		assert.Equal(t, "anna", p.logIn(p.A, "Anna", firstPassword, "").whoAmI().User)
		p.logIn(p.B, "anna", strings.Replace(firstPassword, "\u00e4", "a\u0308", 1), "")

		for name, want := range map[string]string{"Anna": "only in case", "\u00e4nna": "not a valid", "a\u0308nna": "not a valid"} {
			_, err := local(p.A).InviteUser(t.Context(), connect.NewRequest(&v1.InviteUserRequest{User: name, Role: "viewer"}))
			assert.ErrorContains(t, err, want)
			for _, role := range []string{"", "viewer"} {
				_, err = localPasswords(p.A).Set(t.Context(), connect.NewRequest(&v1.SetPasswordRequest{User: name, Role: role, Hash: firstHash()}))
				assert.ErrorContains(t, err, want)
			}
		}
	})
}
