package remote_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// withCookieOf makes a log-in call, and returns the caller with the cookie that it got.
func (c caller) withCookieOf(path, body string) caller {
	cookies := c.post(path, body).Cookies()
	require.Len(c.t, cookies, 1)
	return c.with("Cookie", cookies[0].Name+"="+cookies[0].Value)
}

func linkBody(link string) string {
	_, secret, _ := strings.Cut(link, "/#login=")
	return secretBody(secret)
}

// The cookie is all that a server on another port of the member gets from a browser.
func TestCookieOfTheConsoleIsNotEnough(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.B.Protect("db", "ha")
		p.addUser("it", "admin")
		page := p.anonymous(p.A).with(api.BrowserKeyHeader, "key-for-a")
		for _, session := range []caller{
			page.withCookieOf(rpc.AccessLogInProcedure, linkBody(p.link(p.A, "it", "").Url)),
			page.withCookieOf(rpc.PasswordsLogInProcedure, `{"user": "it", "password": "`+firstPassword+`"}`),
		} {
			require.Equal(t, ok, session.status())
			require.Equal(t, unauthorized, session.with(api.BrowserKeyHeader, "").status())
			require.Equal(t, unauthorized, session.with(api.BrowserKeyHeader, "another").status())

			cookieOnly := session.with(api.BrowserKeyHeader, "")
			_, status, _ := cookieOnly.webSocket("/v1/serial?vm=db")
			require.Equal(t, unauthorized, status)
			_, status, _ = cookieOnly.webSocket("/v1/serial?vm=db&browser-key=key-for-a")
			require.Equal(t, http.StatusSwitchingProtocols, status)

			pageOfB := p.anonymous(p.B).with(api.BrowserKeyHeader, "key-for-b")
			handedOff := pageOfB.withCookieOf(rpc.AccessLogInProcedure, linkBody(session.handOff(p.B)))
			require.Equal(t, ok, handedOff.status())
			require.Equal(t, unauthorized, handedOff.with(api.BrowserKeyHeader, "").status())
		}
	})
}
