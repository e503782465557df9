package remote_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// pool is three real daemons with remote access. Its clients check certificates as a browser does that has imported the CA.
type pool struct {
	*daemontest.Pool
	t         *testing.T
	transport *http.Transport
	urls      map[*daemontest.Member]string
}

// startPool returns a pool whose members share one IP address, and so need ports of their own.
func startPool(t *testing.T) *pool {
	p := &pool{Pool: daemontest.Start(t), t: t, urls: map[*daemontest.Member]string{}}
	for m, port := range map[*daemontest.Member]string{p.B: "9481", p.W: "9482"} {
		m.Remote = member.API{Listen: "127.0.0.1:" + port}
	}
	p.restart(p.B)
	p.restart(p.W)
	p.set("remote.enabled", "on")
	time.Sleep(2 * time.Second)
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		p.urls[m], _, _ = strings.Cut(p.link(m, "", "").Url, "/#")
	}
	p.trust()
	return p
}

func (p *pool) restart(m *daemontest.Member) {
	m.Stop()
	m.Start()
	m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
}

// trust imports the pool's present CA.
func (p *pool) trust() {
	roots := x509.NewCertPool()
	require.True(p.t, roots.AppendCertsFromPEM([]byte(p.link(p.A, "", "").CaPem)))
	p.transport = &http.Transport{
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return p.dial(ctx, address) },
		TLSClientConfig:   &tls.Config{RootCAs: roots, Time: func() time.Time { return time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC) }},
		DisableKeepAlives: true, DisableCompression: true,
	}
}

// keepConnections saves a handshake for each request, in tests that restart no daemon.
func (p *pool) keepConnections() {
	p.transport.DisableKeepAlives = false
	p.t.Cleanup(p.transport.CloseIdleConnections)
}

func (p *pool) dial(ctx context.Context, address string) (net.Conn, error) {
	return p.Links.Dial(ctx, "127.0.0.1", address)
}

func (p *pool) set(key, value string) {
	p.t.Helper()
	p.do(&v1.DoRequest{Order: &v1.DoRequest_Settings{Settings: &v1.PoolSettings{Values: map[string]string{key: value}}}})
}

func (p *pool) do(command *v1.DoRequest) {
	p.t.Helper()
	answer, err := daemontest.Client(p.A.Socket).Do(p.t.Context(), connect.NewRequest(command))
	require.NoError(p.t, err)
	require.Equal(p.t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
}

// local is root on a member.
func local(m *daemontest.Member) rpc.AccessClient {
	return api.ServiceClient(daemontest.Client(m.Socket), rpc.NewAccessClient)
}

func (p *pool) link(m *daemontest.Member, user, role string) *v1.CreateLinkResponse {
	p.t.Helper()
	link, err := local(m).CreateLink(p.t.Context(), connect.NewRequest(&v1.CreateLinkRequest{User: user, Role: role}))
	require.NoError(p.t, err)
	return link.Msg
}

func (p *pool) invite(user, role string) *api.LoginToken {
	p.t.Helper()
	answer, err := local(p.A).InviteUser(p.t.Context(), connect.NewRequest(&v1.InviteUserRequest{User: user, Role: role}))
	require.NoError(p.t, err)
	token, err := api.ParseLoginToken(answer.Msg.Token)
	require.NoError(p.t, err)
	return token
}

func (p *pool) remove(user string) (unreached []string) {
	p.t.Helper()
	answer, err := local(p.A).RemoveUser(p.t.Context(), connect.NewRequest(&v1.RemoveUserRequest{User: user}))
	require.NoError(p.t, err)
	return answer.Msg.Unreached
}

// caller sends the same headers with every request to one member.
type caller struct {
	*pool
	url    string
	header http.Header
}

func (p *pool) anonymous(m *daemontest.Member) caller { return caller{p, p.urls[m], http.Header{}} }

func (c caller) with(name, value string) caller {
	c.header = c.header.Clone()
	c.header.Set(name, value)
	return c
}

func (c caller) at(m *daemontest.Member) caller {
	c.url = c.urls[m]
	return c
}

func (p *pool) bearer(user, role string) caller {
	p.t.Helper()
	r := p.anonymous(p.A).post(rpc.AccessRedeemProcedure, secretBody(p.invite(user, role).Secret))
	require.Equal(p.t, http.StatusOK, r.StatusCode, r.body)
	var redeemed v1.RedeemResponse
	require.NoError(p.t, protojson.Unmarshal([]byte(r.body), &redeemed))
	return p.anonymous(p.A).with("Authorization", "Bearer "+redeemed.Credential)
}

func (p *pool) browser(m *daemontest.Member, user, role string) caller {
	p.t.Helper()
	c, r := p.open(p.link(m, user, role).Url)
	require.Equal(p.t, http.StatusOK, r.StatusCode, r.body)
	return c
}

// open does with a link what the console's page does.
func (p *pool) open(link string) (caller, reply) {
	url, secret, _ := strings.Cut(link, "/#login=")
	c := caller{p, url, http.Header{"Origin": {url}, "Sec-Fetch-Site": {"same-origin"}}}
	r := c.post(rpc.AccessLogInProcedure, secretBody(secret))
	for _, cookie := range r.Cookies() {
		c = c.with("Cookie", cookie.Name+"="+cookie.Value)
	}
	return c, r
}

func secretBody(secret string) string { return `{"secret": "` + secret + `"}` }

type reply struct {
	*http.Response
	body string
}

func (c caller) try(method, path string, body io.Reader) (reply, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.url+path, body)
	if err != nil {
		return reply{}, err
	}
	r.Header = c.header.Clone()
	if r.Header.Get("Content-Type") == "" {
		r.Header.Set("Content-Type", "application/json")
	}
	response, err := c.transport.RoundTrip(r)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return reply{response, string(text)}, err
}

func (c caller) send(method, path, body string) reply {
	c.t.Helper()
	r, err := c.try(method, path, strings.NewReader(body))
	require.NoError(c.t, err, "%s %s", method, path)
	return r
}

func (c caller) post(path, body string) reply {
	c.t.Helper()
	return c.send(http.MethodPost, path, body)
}

// status returns the HTTP status of a call that every role may make.
func (c caller) status() int {
	c.t.Helper()
	return c.post(rpc.PoolStatusProcedure, "{}").StatusCode
}

func (c caller) whoAmI() *v1.Session {
	c.t.Helper()
	r := c.post(rpc.AccessWhoAmIProcedure, "{}")
	require.Equal(c.t, http.StatusOK, r.StatusCode, r.body)
	session := &v1.Session{}
	require.NoError(c.t, protojson.Unmarshal([]byte(r.body), session))
	return session
}

func (c caller) handOff(to *daemontest.Member) string {
	c.t.Helper()
	for _, console := range c.whoAmI().Consoles {
		if console.Member == to.Name() {
			return console.LoginUrl
		}
	}
	require.Fail(c.t, "no console of "+to.Name())
	return ""
}

func (p *pool) events(m *daemontest.Member) []*v1.Event {
	p.t.Helper()
	answer, err := daemontest.Client(m.Socket).Events(p.t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
	require.NoError(p.t, err)
	return answer.Msg.Events
}

// inPool runs a test in virtual time.
func inPool(t *testing.T, test func(*testing.T, *pool)) {
	daemontest.Virtual(t, func(t *testing.T) { test(t, startPool(t)) })
}
