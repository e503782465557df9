package remote_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/daemontest"
)

// overrideOnB lets b, which is off, continue from what it knows.
func (p *pool) overrideOnB(lost ...*daemontest.Member) {
	for _, m := range lost {
		m.PowerOff()
	}
	p.B.PowerOn()
	time.Sleep(30 * time.Second)
	command := &v1.DoRequest{Confirm: "a", Order: &v1.DoRequest_DeclareDead{DeclareDead: &v1.AboutMember{Member: "a"}}}
	answer, err := daemontest.Client(p.B.Socket).Do(p.t.Context(), connect.NewRequest(command))
	require.NoError(p.t, err)
	require.Equal(p.t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	time.Sleep(5 * time.Second)
}

func (p *pool) switchOff(m *daemontest.Member) {
	time.Sleep(5 * time.Second) // so that it knows all changes so far
	m.PowerOff()
	time.Sleep(10 * time.Second)
}

func (p *pool) bringBack(m *daemontest.Member) {
	m.PowerOn()
	time.Sleep(time.Minute)
}

func (p *pool) setPasswordOnB(r *v1.SetPasswordRequest) {
	_, err := localPasswords(p.B).Set(p.t.Context(), connect.NewRequest(r))
	require.NoError(p.t, err)
}

func (p *pool) admits(user, password string) bool {
	time.Sleep(10 * time.Second) // failed log-ins are limited
	return len(p.tryPassword(p.B, user, password, "").Cookies()) == 1
}

func TestOverrideRevivesNoAccess(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		for _, user := range []string{"removed", "changed", "passwordless", "careful", "reset-later", "namesake"} {
			p.addUser(user, "admin")
		}
		oldPhone := p.addAdminWithTOTP("phone")
		loggedOut, demoted, kept := p.bearer("script", "admin"), p.bearer("demoted", "admin"), p.bearer("script", "admin")
		token, session := p.invite("invited", "admin"), p.logIn(p.B, "changed", firstPassword, "")
		p.switchOff(p.B)

		p.remove("namesake")
		p.addUser("namesake", "viewer")
		p.setPassword(&v1.SetPasswordRequest{User: "changed", Password: secondPassword})
		p.setPassword(&v1.SetPasswordRequest{User: "reset-later", Password: secondPassword})
		_, err := localPasswords(p.A).Remove(t.Context(), connect.NewRequest(&v1.RemovePasswordRequest{User: "passwordless"}))
		require.NoError(t, err)
		p.addAdminWithTOTP("careful")
		newPhone := p.addAdminWithTOTP("phone")
		require.Equal(t, ok, loggedOut.post(rpc.AccessLogOutProcedure, "{}").StatusCode)
		p.invite("demoted", "viewer")
		require.Equal(t, ok, p.anonymous(p.A).post(rpc.AccessRedeemProcedure, secretBody(token.Secret)).StatusCode)
		p.remove("removed")

		p.overrideOnB(p.A, p.W)
		require.True(t, p.admits("removed", firstPassword), "b cannot know better")
		p.setPasswordOnB(&v1.SetPasswordRequest{User: "added-later", Role: "admin", Hash: firstHash()})
		p.setPasswordOnB(&v1.SetPasswordRequest{User: "reset-later", Password: "third password"})
		p.bringBack(p.A)
		p.bringBack(p.W)

		for _, user := range []string{"removed", "changed", "passwordless", "careful", "reset-later", "namesake"} {
			assert.False(t, p.admits(user, firstPassword), user)
		}
		assert.Equal(t, unauthorized, session.status())
		assert.Equal(t, unauthorized, loggedOut.at(p.B).status())
		assert.Equal(t, "viewer", demoted.at(p.B).whoAmI().Role)
		assert.Equal(t, unauthorized, p.anonymous(p.B).post(rpc.AccessRedeemProcedure, secretBody(token.Secret)).StatusCode)
		assert.Equal(t, unauthorized, p.tryPassword(p.B, "phone", firstPassword, p.code(oldPhone, 0)).StatusCode)

		p.logIn(p.B, "phone", firstPassword, p.code(newPhone, 0))
		assert.True(t, p.admits("changed", secondPassword))
		assert.True(t, p.admits("reset-later", "third password"))
		assert.True(t, p.admits("added-later", firstPassword))
		assert.Equal(t, "admin", kept.at(p.B).whoAmI().Role)
		assert.Contains(t, p.history(p.B), "the user removed")
		assert.Contains(t, p.B.AwaitToDo("SETTINGS_UNDONE", "", "").Text, "the addition of the user namesake")
	})
}

// c has missed the second of two changes, and must neither bring back the first nor keep a from repeating the second.
func TestNewestPasswordWinsWhoeverReturnsFirst(t *testing.T) {
	for _, order := range []string{"a first", "c first"} {
		t.Run(order, func(t *testing.T) {
			inPool(t, func(t *testing.T, p *pool) {
				c := p.Join("c")
				p.addUser("it", "admin")
				p.switchOff(p.B)
				p.setPassword(&v1.SetPasswordRequest{User: "it", Password: secondPassword})
				p.switchOff(c)
				p.setPassword(&v1.SetPasswordRequest{User: "it", Password: "third password"})
				p.overrideOnB(p.A, p.W)

				returning := []*daemontest.Member{p.A, c}
				if order == "c first" {
					slices.Reverse(returning)
				}
				for _, m := range returning {
					p.bringBack(m)
				}
				assert.False(t, p.admits("it", secondPassword))
				assert.True(t, p.admits("it", "third password"))
			})
		})
	}
}

func TestOverrideRevivesNoAuthority(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		script := p.bearer("script", "admin").at(p.B)
		p.switchOff(p.B)
		_, err := local(p.A).RemoveUser(t.Context(), connect.NewRequest(&v1.RemoveUserRequest{All: true}))
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		replacement := p.link(p.A, "", "").CaPem
		p.overrideOnB(p.A, p.W)
		require.Equal(t, ok, script.status())

		p.bringBack(p.A)
		require.Equal(t, replacement, p.link(p.B, "", "").CaPem)
		p.trust()
		require.Equal(t, unauthorized, script.status())
	})
}

// imageOfB returns an image of b whose restore only a can detect.
func (p *pool) imageOfB() *daemontest.Member {
	p.switchOff(p.W)
	synctest.Wait()
	return p.Clone(p.B)
}

// restoreB lets b and w continue from an image.
func (p *pool) restoreB(image *daemontest.Member) {
	p.switchOff(p.A)
	p.B.PowerOff()
	image.Remote, p.urls[image] = p.B.Remote, p.urls[p.B]
	p.B = image
	p.B.Start()
	p.bringBack(p.W)
}

func TestUnnoticedRestoreRevivesNoAccess(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		for _, user := range []string{"removed", "changed", "reset-later"} {
			p.addUser(user, "admin")
		}
		loggedOut, demoted, kept := p.bearer("script", "admin"), p.bearer("demoted", "admin"), p.bearer("script", "admin")
		promoted := p.bearer("promoted-later", "admin")
		p.invite("promoted-later", "viewer")
		token := p.invite("invited", "admin")
		image := p.imageOfB()

		p.setPassword(&v1.SetPasswordRequest{User: "changed", Password: secondPassword})
		p.setPassword(&v1.SetPasswordRequest{User: "reset-later", Password: secondPassword})
		require.Equal(t, ok, loggedOut.post(rpc.AccessLogOutProcedure, "{}").StatusCode)
		p.invite("demoted", "viewer")
		require.Equal(t, ok, p.anonymous(p.A).post(rpc.AccessRedeemProcedure, secretBody(token.Secret)).StatusCode)
		p.remove("removed")

		p.restoreB(image)
		require.True(t, p.admits("removed", firstPassword), "b cannot know better")
		// These get indexes that the lost part of the log had too.
		p.setPasswordOnB(&v1.SetPasswordRequest{User: "added-later", Role: "admin", Hash: firstHash()})
		p.setPasswordOnB(&v1.SetPasswordRequest{User: "reset-later", Password: "third password"})
		_, err := local(p.B).InviteUser(t.Context(), connect.NewRequest(&v1.InviteUserRequest{User: "promoted-later", Role: "admin"}))
		require.NoError(t, err)
		p.bringBack(p.A)

		for _, user := range []string{"removed", "changed", "reset-later"} {
			assert.False(t, p.admits(user, firstPassword), user)
		}
		assert.Equal(t, unauthorized, loggedOut.at(p.B).status())
		assert.Equal(t, "viewer", demoted.at(p.B).whoAmI().Role)
		assert.Equal(t, unauthorized, p.anonymous(p.B).post(rpc.AccessRedeemProcedure, secretBody(token.Secret)).StatusCode)

		assert.True(t, p.admits("changed", secondPassword))
		assert.True(t, p.admits("reset-later", "third password"))
		assert.True(t, p.admits("added-later", firstPassword))
		assert.Equal(t, "admin", promoted.at(p.B).whoAmI().Role)
		assert.Equal(t, "admin", kept.at(p.B).whoAmI().Role)
		assert.Contains(t, p.history(p.A), "The restore of a host brought back access")
	})
}

func TestUnnoticedRestoreRevivesNoAuthority(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		script := p.bearer("script", "admin")
		image := p.imageOfB()
		_, err := local(p.A).RemoveUser(t.Context(), connect.NewRequest(&v1.RemoveUserRequest{All: true}))
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		replacement := p.link(p.A, "", "").CaPem
		p.restoreB(image)
		require.Equal(t, ok, script.at(p.B).status())

		p.bringBack(p.A)
		require.Equal(t, replacement, p.link(p.B, "", "").CaPem)
		p.trust()
		require.Equal(t, unauthorized, script.at(p.B).status())
	})
}
