package remote_test

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/daemontest"
)

const (
	ok           = http.StatusOK
	unauthorized = http.StatusUnauthorized
	clearCommand = `{"dryRun": true, "clear": {}}`
)

func (p *pool) opens(link string) bool {
	_, r := p.open(link)
	return r.StatusCode == ok
}

func TestLinkAndSession(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.set("remote.session", "10m")
		link, unused := p.link(p.A, "it", "admin"), p.link(p.A, "it", "")
		_, secret, _ := strings.Cut(link.Url, "#login=")
		assert.False(t, p.opens(p.urls[p.B]+"/#login="+secret), "a link is for one member")
		c, r := p.open(link.Url)
		require.Len(t, r.Cookies(), 1)
		cookie := r.Cookies()[0]
		assert.Regexp(t, `^__Host-holdfast-1=[\w.-]+; Path=/; Max-Age=600; HttpOnly; Secure; SameSite=Strict$`, cookie.Raw)
		assert.Equal(t, "admin", c.whoAmI().Role)
		assert.False(t, p.opens(link.Url), "a link works once")
		assert.False(t, p.opens(c.url+"/#login="+cookie.Value), "a cookie is no link")
		assert.Equal(t, unauthorized, c.with("Cookie", cookie.Name+"="+secret).status(), "a link is no cookie")
		assert.Equal(t, unauthorized, c.at(p.B).with("Origin", p.urls[p.B]).with("Cookie", "__Host-holdfast-2="+cookie.Value).status())

		leaving := p.browser(p.A, "it", "")
		assert.Contains(t, leaving.post(rpc.AccessLogOutProcedure, "{}").Header.Get("Set-Cookie"), "Max-Age=0")
		assert.Equal(t, unauthorized, leaving.status(), "the server ends the session too")

		var skipped atomic.Int64
		p.A.Clock = func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
		p.restart(p.A)
		assert.Equal(t, link.CertificateFingerprint, p.link(p.A, "", "").CertificateFingerprint, "a browser's exception still holds")
		assert.Equal(t, ok, c.status(), "a session survives a restart")
		assert.Equal(t, unauthorized, leaving.status(), "and so does its end")
		assert.False(t, p.opens(link.Url), "and that a link was used")

		skipped.Add(int64(5 * time.Minute))
		assert.False(t, p.opens(unused.Url))
		assert.Equal(t, ok, c.status())
		skipped.Add(int64(5 * time.Minute))
		assert.Equal(t, unauthorized, c.status())
	})
}

func TestSessionCanLastThirtyDays(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.set("remote.session", "720h")
		c, r := p.open(p.link(p.A, "it", "admin").Url)
		require.Len(t, r.Cookies(), 1)
		assert.Equal(t, 30*24*60*60, r.Cookies()[0].MaxAge)

		var skipped atomic.Int64
		p.A.Clock = func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
		p.restart(p.A)
		skipped.Add(int64(719 * time.Hour))
		assert.Equal(t, ok, c.status())
		skipped.Add(int64(time.Hour))
		assert.Equal(t, unauthorized, c.status())
	})
}

func TestHandOff(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.W.Clock = func() time.Time { return time.Now().Add(30 * time.Hour) }
		p.restart(p.W)
		time.Sleep(10 * time.Second) // the members compare their clocks

		leaving := p.browser(p.A, "it", "operator")
		atB, _ := p.open(leaving.handOff(p.B))
		pending := leaving.handOff(p.W)
		require.Equal(t, ok, atB.status())
		leaving.post(rpc.AccessLogOutProcedure, "{}")
		assert.Equal(t, unauthorized, atB.status(), "a log-out ends the session at all members")
		assert.False(t, p.opens(pending))

		c := p.browser(p.A, "it", "")
		end, link := c.whoAmI().Expires.AsTime(), c.handOff(p.W)
		p.A.PowerOff()
		time.Sleep(10 * time.Second)
		c, _ = p.open(link)
		session := c.whoAmI()
		assert.Equal(t, []string{"w", "it", "operator"}, []string{session.Member, session.User, session.Role})
		assert.WithinDuration(t, end.Add(30*time.Hour), session.Expires.AsTime(), 2*time.Second, "it is not extended")
		assert.False(t, p.opens(link))
	})
}

func TestLinksAndTokensEndWithTheirMaker(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		call := func(by caller, procedure, user string, response proto.Message) {
			r := by.post(procedure, `{"user": "`+user+`", "role": "admin"}`)
			require.Equal(t, ok, r.StatusCode, r.body)
			require.NoError(t, protojson.Unmarshal([]byte(r.body), response))
		}
		link := func(by caller, user string) string {
			var response v1.CreateLinkResponse
			call(by, rpc.AccessCreateLinkProcedure, user, &response)
			return response.Url
		}
		endsWith := func(maker caller, end func()) {
			unused := link(maker, "second")
			second, _ := p.open(link(maker, "second"))
			third, _ := p.open(link(second, "third"))
			atB, _ := p.open(third.handOff(p.B))
			independent := p.browser(p.A, "second", "")
			require.Equal(t, []int{ok, ok, ok}, []int{second.status(), third.status(), atB.status()})
			end()
			assert.False(t, p.opens(unused))
			assert.Equal(t, []int{unauthorized, unauthorized, unauthorized}, []int{second.status(), third.status(), atB.status()})
			assert.Equal(t, ok, independent.status())
		}
		browser := p.browser(p.A, "it", "admin")
		endsWith(browser, func() { browser.post(rpc.AccessLogOutProcedure, "{}") })
		endsWith(p.browser(p.A, "it", ""), func() { p.remove("it") })

		shell, byRoot := p.bearer("it", "admin"), p.invite("fourth", "viewer")
		var invitation v1.InviteUserResponse
		call(shell, rpc.AccessInviteUserProcedure, "root", &invitation) // a user that somebody else has added
		token, err := api.ParseLoginToken(invitation.Token)
		require.NoError(t, err)
		endsWith(shell, func() { p.remove("it") })
		assert.Equal(t, unauthorized, p.anonymous(p.A).post(rpc.AccessRedeemProcedure, secretBody(token.Secret)).StatusCode)
		assert.Equal(t, ok, p.anonymous(p.A).post(rpc.AccessRedeemProcedure, secretBody(byRoot.Secret)).StatusCode)
	})
}

func TestWithoutQuorum(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		shell := p.bearer("it", "admin").at(p.W)
		time.Sleep(time.Second)
		p.A.PowerOff()
		p.B.PowerOff()
		p.W.Stop()
		p.W.Start() // it has only its own disk to go by

		browser := p.browser(p.W, "it", "")
		for _, c := range []caller{shell, browser} {
			session := c.whoAmI()
			assert.Equal(t, []string{"viewer", "admin"}, []string{session.Role, session.GrantedRole})
			assert.Equal(t, ok, c.status())
			r := c.post(rpc.PoolDoProcedure, clearCommand)
			assert.Equal(t, http.StatusForbidden, r.StatusCode)
			assert.Contains(t, r.body, "no quorum")
		}
		link := p.link(p.W, "night-shift", "admin")
		assert.Contains(t, link.Warning, "cannot add the user")
		visitor, _ := p.open(link.Url)
		_, err := local(p.W).RemoveUser(t.Context(), connect.NewRequest(&v1.RemoveUserRequest{User: "it"}))
		assert.ErrorContains(t, err, "w has no quorum")

		p.A.PowerOn()
		require.Eventually(t, func() bool { return p.W.Status().GetMajority() }, time.Minute, 10*time.Millisecond)
		assert.Equal(t, "admin", browser.whoAmI().Role, "as soon as the status shows quorum")
		time.Sleep(5 * time.Second)
		assert.Equal(t, "viewer", visitor.whoAmI().Role, "who is not in the log stays a viewer")
		assert.Equal(t, []string{"b"}, p.remove("night-shift"))
		assert.Equal(t, unauthorized, visitor.status())
	})
}

// endsBy starts a request that would last, and checks that action ends it.
func endsBy(t *testing.T, c caller, path string, body io.Reader, status int, action func()) {
	t.Helper()
	done := make(chan reply, 1)
	go func() {
		r, _ := c.try(http.MethodPost, path, body)
		done <- r
	}()
	time.Sleep(2 * time.Second)
	require.Empty(t, done, "%s has ended by itself", path)
	action()
	select {
	case r := <-done:
		require.NotNil(t, r.Response, path)
		assert.Equal(t, status, r.StatusCode, "%s was answered: %s", path, r.body)
	case <-time.After(time.Second):
		require.Fail(t, path+" goes on")
	}
}

func TestRemovalActsAtOnce(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		longPoll := func(m *daemontest.Member) io.Reader {
			time.Sleep(2 * time.Second)
			return strings.NewReader(`{"after": "` + m.Status().Cursor + `"}`)
		}
		shell, browser, link := p.bearer("it", "admin"), p.browser(p.W, "it", ""), p.link(p.B, "it", "")
		endsBy(t, browser, rpc.PoolWaitProcedure, longPoll(p.W), unauthorized, func() { assert.Empty(t, p.remove("it")) })
		for _, c := range []caller{shell, shell.at(p.B), shell.at(p.W), browser} {
			assert.Equal(t, unauthorized, c.status())
		}
		assert.False(t, p.opens(link.Url))

		shell = p.bearer("it", "admin").at(p.B)
		endsBy(t, shell, rpc.PoolWaitProcedure, longPoll(p.B), http.StatusServiceUnavailable, func() { p.invite("it", "viewer") })
		assert.Equal(t, "viewer", shell.whoAmI().Role)

		p.B.Stop()
		assert.Equal(t, []string{"b"}, p.remove("it"))
		p.B.Start()
		p.B.Await(func(s *v1.StatusResponse) bool { return s.Majority })
		time.Sleep(time.Second)
		assert.Equal(t, unauthorized, shell.status())
	})
}

func TestRemovalInterruptsTransfer(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		shell := p.bearer("it", "admin")
		conn := p.connect(p.A)
		_, err := io.WriteString(conn, "POST /v1/upload HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\nAuthorization: "+
			shell.header.Get("Authorization")+"\r\n\r\n{")
		require.NoError(t, err)
		closed := whenClosed(conn)
		time.Sleep(40 * time.Second)
		require.Empty(t, closed, "a transfer has no time limit")
		p.remove("it")
		time.Sleep(time.Second)
		assert.Len(t, closed, 1)
	})
}

func TestInvitation(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		redeem := func(token *api.LoginToken) int {
			return p.anonymous(p.W).post(rpc.AccessRedeemProcedure, secretBody(token.Secret)).StatusCode
		}
		replaced, token := p.invite("it", "admin"), p.invite("it", "admin")
		assert.ElementsMatch(t, []string{"127.0.0.1:9471", "127.0.0.1:9481", "127.0.0.1:9482"}, token.Addresses)
		time.Sleep(time.Second)
		assert.Equal(t, unauthorized, p.anonymous(p.A).with("Authorization", "Bearer "+token.Secret).status(), "a token is no credential")
		assert.Equal(t, []int{unauthorized, ok, unauthorized}, []int{redeem(replaced), redeem(token), redeem(token)})

		answer, err := local(p.A).InviteUser(t.Context(), connect.NewRequest(&v1.InviteUserRequest{User: "it", Role: "admin", ValidSeconds: 5}))
		require.NoError(t, err)
		token, err = api.ParseLoginToken(answer.Msg.Token)
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		assert.Equal(t, unauthorized, redeem(token))

		for _, name := range []string{"", "<b>it</b>", "it\nroot logged in", `it"`, "-it", strings.Repeat("x", 65)} {
			_, err := local(p.A).InviteUser(t.Context(), connect.NewRequest(&v1.InviteUserRequest{User: name, Role: "viewer"}))
			assert.Equal(t, connect.CodeInvalidArgument, connect.CodeOf(err), "%q", name)
		}
	})
}

func TestLinkGrantsNoHigherRole(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		operator, admin := p.bearer("night-shift", "operator"), p.browser(p.A, "it", "admin")
		for _, body := range []string{`{"role": "admin"}`, `{"user": "it"}`, `{"user": "new", "role": "viewer"}`} {
			assert.Equal(t, http.StatusForbidden, operator.post(rpc.AccessCreateLinkProcedure, body).StatusCode, body)
		}
		// That would turn a browser's session into a shell's rights.
		assert.Contains(t, admin.post(rpc.AccessCreateLinkProcedure, `{"user": "night-shift", "role": "admin"}`).body, "has the role operator")
		assert.Equal(t, "operator", operator.whoAmI().Role)
		assert.Equal(t, "viewer", p.browser(p.A, "it", "viewer").whoAmI().Role)
	})
}

func TestEventsHaveAuthorsAndNoSecrets(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		token, link := p.invite("night-shift", "viewer"), p.link(p.A, "it", "admin")
		browser, _ := p.open(link.Url)
		shell := p.bearer("script", "operator")
		require.Equal(t, ok, browser.post(rpc.AccessRemoveUserProcedure, `{"user": "script"}`).StatusCode)
		users := browser.post(rpc.AccessListUsersProcedure, "{}").body
		browser.post(rpc.AccessLogOutProcedure, "{}")

		var log []string
		for _, e := range p.events(p.A) {
			log = append(log, e.Author+": "+e.Text)
		}
		assert.Subset(t, log, []string{
			"root: root invited the user night-shift as viewer.",
			"root: root created a console link for it as admin.",
			"it: it logged in to the console of a as admin, from 127.0.0.1.",
			"script: script logged in with the command line as operator, from 127.0.0.1.",
			"it: it removed the user script.",
			"it: it logged out.",
		})
		for _, secret := range []string{token.Secret, link.Url, browser.header.Get("Cookie"), shell.header.Get("Authorization")} {
			assert.NotContains(t, strings.Join(log, "\n")+users, secret[len(secret)-20:])
		}
	})
}

func TestKeysAreReplaced(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		shell, browser, before := p.bearer("it", "admin"), p.browser(p.A, "it", ""), p.link(p.A, "", "")
		c := p.Join("c")
		time.Sleep(5 * time.Second)
		_, err := local(c).CreateLink(t.Context(), connect.NewRequest(&v1.CreateLinkRequest{}))
		assert.ErrorContains(t, err, "c cannot serve the console", "it tries without a restart, but a has its address and port")
		require.Equal(t, ok, browser.status(), "a new member logs nobody out")
		p.do(&v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: "b"}}})
		time.Sleep(30 * time.Second)
		assert.Equal(t, unauthorized, browser.status(), "b could have signed that cookie")
		assert.Equal(t, ok, shell.status())
		r, err := shell.at(p.B).try(http.MethodPost, rpc.PoolStatusProcedure, strings.NewReader("{}"))
		assert.True(t, err != nil || r.Header.Get(api.QuorumHeader) != "true", "b no longer speaks for the pool")

		require.Equal(t, ok, shell.post(rpc.AccessRemoveUserProcedure, `{"all": true}`).StatusCode)
		time.Sleep(2 * time.Second)
		_, err = shell.try(http.MethodGet, "/", nil)
		assert.ErrorContains(t, err, "unknown authority")
		assert.NotEqual(t, before.CaFingerprint, p.link(p.A, "", "").CaFingerprint)
		p.trust()
		assert.Equal(t, unauthorized, shell.status())
	})
}
