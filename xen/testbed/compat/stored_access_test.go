package compat

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/pool/settings"
	"holdfast/xen/testbed/freeport"
)

// Since e5de4e84, a stored pool also has users, credentials, sessions, an invitation, the secrets of alerts, and a mute.

// clientsFile has the clients of a stored pool.
const clientsFile = "clients.json"

// clients is what the pool's users and its alert receiver keep outside the pool.
type clients struct {
	Time time.Time // when they logged in
	CA   string    // in PEM format

	Console     string // the URL of a's
	Cookie      string // of the viewer night-shift
	EndedCookie string // of a session that was logged out
	Credential  string // of the administrator it
	Invitation  string // the secret of the operator newcomer, who has not redeemed it

	Receiver string // the address of the webhook and of the heartbeat
}

// The secret parts of the alerts' URLs.
const (
	webhookPath   = "/hooks/webhook-secret"
	heartbeatPath = "/ping/heartbeat-secret"
)

// storeAccess sets up alerts and users.
func (p *pool) storeAccess() {
	t, ctx := p.t, p.t.Context()
	c := &clients{Receiver: freeport.Address(t)}
	p.clients = c
	p.receiveAlerts()
	p.a.succeeds("settings remote.enabled=on failure-detection=1900ms mail.user=plant mail.password=mail-secret" +
		" webhook.url=http://" + c.Receiver + webhookPath + " heartbeat.url=http://" + c.Receiver + heartbeatPath)
	p.a.succeeds("alert mute logs --for 720h --reason archiving")
	p.a.succeeds("console") // it waits for the listener

	local := api.ServiceClient(api.Dial(p.a.socket()), holdfastv1connect.NewAccessClient)
	logIn := func() (cookie string) {
		link, err := local.CreateLink(ctx, connect.NewRequest(&v1.CreateLinkRequest{User: "night-shift", Role: "viewer"}))
		require.NoError(t, err)
		console, secret, _ := strings.Cut(link.Msg.Url, "/#login=")
		c.Console, c.CA = console, link.Msg.CaPem
		session, err := p.remoteAccess().LogIn(ctx, connect.NewRequest(&v1.LogInRequest{Secret: secret}))
		require.NoError(t, err)
		cookie, _, _ = strings.Cut(session.Header().Get("Set-Cookie"), ";")
		return cookie
	}
	c.Cookie, c.EndedCookie = logIn(), logIn()
	_, err := p.remoteAccess().LogOut(ctx, withHeader(&v1.LogOutRequest{}, "Cookie", c.EndedCookie))
	require.NoError(t, err)

	invite := func(user, role string) (secret string) {
		invitation, err := local.InviteUser(ctx, connect.NewRequest(&v1.InviteUserRequest{User: user, Role: role}))
		require.NoError(t, err)
		token, err := api.ParseLoginToken(invitation.Msg.Token)
		require.NoError(t, err)
		return token.Secret
	}
	c.Credential = p.redeem(invite("it", "admin"))
	c.Invitation = invite("newcomer", "operator")

	c.Time = time.Now()
	text, err := json.Marshal(c)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(p.folder, clientsFile), text, 0o600))
}

// restoreClients reads the clients of an unpacked pool, if it has any. It sets the members' clocks back, so that no session has expired.
func (p *pool) restoreClients() {
	text, err := os.ReadFile(filepath.Join(p.folder, clientsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	require.NoError(p.t, err)
	require.NoError(p.t, json.Unmarshal(text, &p.clients))
	p.receiveAlerts()
	p.rewindClocks()
}

// receiveAlerts serves the webhook and the heartbeat. Their address is stored, so it may have to wait for a whole other run of the test.
func (p *pool) receiveAlerts() {
	var listener net.Listener
	require.Eventually(p.t, func() bool {
		var err error
		listener, err = net.Listen("tcp", p.clients.Receiver)
		return err == nil
	}, 5*timeout, 100*time.Millisecond, "%s is in use", p.clients.Receiver)
	p.alerted = &sync.Map{}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { p.alerted.Store(r.URL.Path, true) })}
	go func() { _ = server.Serve(listener) }()
	p.t.Cleanup(func() { _ = server.Close() })
}

// requireAccess checks that everybody still has the access that the release gave, and that alerts still arrive.
func (p *pool) requireAccess() {
	t, c := p.t, p.clients
	p.a.succeeds("console") // it waits for the listener
	whoIs := func(header, value string) string {
		session, err := p.remoteAccess().WhoAmI(t.Context(), withHeader(&v1.WhoAmIRequest{}, header, value))
		if connect.CodeOf(err) == connect.CodeUnauthenticated {
			return "nobody"
		}
		require.NoError(t, err)
		return session.Msg.User + " as " + session.Msg.Role
	}
	require.Equal(t, "night-shift as viewer", whoIs("Cookie", c.Cookie))
	require.Equal(t, "nobody", whoIs("Cookie", c.EndedCookie))
	require.Equal(t, "it as admin", whoIs("Authorization", "Bearer "+c.Credential))
	require.Equal(t, "newcomer as operator", whoIs("Authorization", "Bearer "+p.redeem(c.Invitation)))

	shown := p.a.succeeds("settings")
	require.Regexp(t, `mail.password.*\(set\)`, shown)
	require.Contains(t, shown, "1900")
	p.a.succeeds("alert test")
	for _, secret := range []string{webhookPath, heartbeatPath} {
		_, called := p.alerted.Load(secret)
		require.True(t, called, secret)
	}
	mutes := p.a.storedMutes()
	require.Len(t, mutes, 1)
	require.Equal(t, "logs", mutes[0].Name)
	require.Equal(t, "archiving", mutes[0].Reason)
	require.WithinDuration(t, c.Time.Add(720*time.Hour), mutes[0].Until, timeout)
}

// storedMutes reads the mutes from a support bundle. The status omits those that have expired, as a stored one will have.
func (m *process) storedMutes() []settings.Mute {
	name := filepath.Join(m.t.TempDir(), "support.tar.gz")
	m.succeeds("support " + name)
	bundle, err := os.Open(name)
	require.NoError(m.t, err)
	defer bundle.Close()
	plain, err := gzip.NewReader(bundle)
	require.NoError(m.t, err)
	for files := tar.NewReader(plain); ; {
		header, err := files.Next()
		require.NoError(m.t, err)
		if path.Base(header.Name) == "pool.json" {
			var state struct {
				Mutes struct{ Mutes []settings.Mute }
			}
			require.NoError(m.t, json.NewDecoder(files).Decode(&state))
			return state.Mutes.Mutes
		}
	}
}

func (p *pool) redeem(invitation string) (credential string) {
	redeemed, err := p.remoteAccess().Redeem(p.t.Context(), connect.NewRequest(&v1.RedeemRequest{Secret: invitation}))
	require.NoError(p.t, err)
	return redeemed.Msg.Credential
}

// remoteAccess returns a client of a's console that trusts only the stored CA.
func (p *pool) remoteAccess() holdfastv1connect.AccessClient {
	return holdfastv1connect.NewAccessClient(p.consoleClient(p.clients.CA), p.clients.Console, connect.WithProtoJSON())
}

func (p *pool) consoleClient(ca string) *http.Client {
	authorities := x509.NewCertPool()
	require.True(p.t, authorities.AppendCertsFromPEM([]byte(ca)))
	transport := &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: authorities, Time: p.a.now},
	}
	if p.a.Redirect != nil {
		transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			return redirected(p.a.Redirect).Dial(ctx, "", address)
		}
	}
	return &http.Client{Transport: transport, Timeout: timeout}
}

func withHeader[T any](message *T, header, value string) *connect.Request[T] {
	request := connect.NewRequest(message)
	request.Header().Set(header, value)
	return request
}
