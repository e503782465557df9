package compat

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/pquerna/otp/totp"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

const (
	otherConsolePort = "9472"
	storedPassword   = "stored pässword"
)

// These files are in the state folder of a.
const (
	shownSettingsFile = "settings.txt"  // what holdfast settings showed of the release
	shownPoliciesFile = "policies.toml" // the same for holdfast policies
	consoleCAFile     = "console-ca.pem"
	totpFile          = "totp" // the secret of the user it
)

// storeSettings sets what the other stored pools leave at its default, and adds users with passwords.
func (p *pool) storeSettings() {
	p.storeHostDocuments()
	for _, command := range []string{
		"settings output-lease=on alert.after=90s alert.repeat=2d alert.quiet=1h30m report.at=06:15",
		"settings remote.enabled=on remote.session=3d remote.port=" + otherConsolePort,
		"settings move-copy-after=20m probe-exempt=xenbr1,xenbr0.30",
		"set a site=north", "set b site=north",
		"set db group=clinic start-delay=1s start-timeout=5m reset-if-silent=30m",
		"set clinic level=ha apart=hosts second=same-site balance=on snapshot-expiry=30d",
		"set a memory=0.5GB snapshot-reserve=50% repair=12h",
	} {
		p.a.succeeds(command + " --when-ready")
	}
	p.storeMail()
	p.storePasswords()
	p.a.writeFile(shownSettingsFile, []byte(p.a.succeeds("settings")))
	p.a.writeFile(shownPoliciesFile, []byte(p.a.succeeds("policies")))
}

// storeHostDocuments restarts b so that it publishes its capacity, and writes the barrier that follows an interrupted protect --shared.
func (p *pool) storeHostDocuments() {
	p.b.kill()
	p.b.writeFile(measuredFile, nil)
	p.b.writeFile(writerFile, []byte("erp"))
	p.b.start()
	p.a.await("the documents of b", func(s *v1.StatusResponse) bool {
		_, err := os.Stat(filepath.Join(p.b.state, writerFile))
		return errors.Is(err, fs.ErrNotExist) && findMember(s, "b").GetCapacityBytes() != 0
	})
	p.awaitRedundant(1)
}

// openSettings: the settings have the same values, and take effect.
func (p *pool) openSettings() {
	t := p.t
	p.rewindClocks()
	p.b.takeFile(measuredFile) // so only the log has its capacity
	p.start()
	p.requireData("db", diskBlocks)
	require.GreaterOrEqual(t, findMember(p.a.status(), "b").GetCapacityBytes(), uint64(1<<30))
	require.Subset(t, strings.Fields(p.a.succeeds("settings")), strings.Fields(p.a.readFile(shownSettingsFile)))
	policies := p.a.succeeds("policies")
	p.a.succeeds("apply --when-ready " + filepath.Join(p.a.state, shownPoliciesFile))
	require.Equal(t, policies, p.a.succeeds("policies"), "the release's file means something else than its log")

	p.a.succeeds("snapshot take db new --when-ready")
	snapshot := findVM(p.a.status(), "db").Snapshots[0]
	require.WithinDuration(t, p.a.now().Add(30*24*time.Hour), snapshot.Expires.AsTime(), timeout)
	p.a.awaitOutput("create large --memory 600M --disk 1M --dry-run", "512 MiB")
	p.requirePasswords()
	p.requireMail()
}

// now returns the time on the member's clock.
func (m *process) now() time.Time { return time.Now().Add(-m.ClockBehind) }

// storePasswords gives the viewer night-shift a password, and the administrator it also TOTP.
func (p *pool) storePasswords() {
	t, ctx := p.t, p.t.Context()
	local := api.Dial(p.a.socket())
	for user, role := range map[string]string{"night-shift": "viewer", "it": "admin"} {
		request := &v1.SetPasswordRequest{User: user, Role: role, Password: storedPassword}
		_, err := api.ServiceClient(local, holdfastv1connect.NewPasswordsClient).Set(ctx, connect.NewRequest(request))
		require.NoError(t, err)
	}
	p.a.awaitOutput("console", "#login=")
	link, err := api.ServiceClient(local, holdfastv1connect.NewAccessClient).CreateLink(ctx, connect.NewRequest(&v1.CreateLinkRequest{User: "it"}))
	require.NoError(t, err)
	p.a.writeFile(consoleCAFile, []byte(link.Msg.CaPem))

	browser := p.remotePasswords()
	session, err := browser.LogIn(ctx, connect.NewRequest(&v1.PasswordLogInRequest{User: "it", Password: storedPassword}))
	require.NoError(t, err)
	cookie, _, _ := strings.Cut(session.Header().Get("Set-Cookie"), ";")
	offer, err := browser.NewTOTP(ctx, withHeader(&v1.NewTOTPRequest{}, "Cookie", cookie))
	require.NoError(t, err)
	code, err := totp.GenerateCode(offer.Msg.Secret, p.a.now())
	require.NoError(t, err)
	confirmation := &v1.ConfirmTOTPRequest{Secret: offer.Msg.Secret, Code: code, CurrentPassword: storedPassword}
	_, err = browser.ConfirmTOTP(ctx, withHeader(confirmation, "Cookie", cookie))
	require.NoError(t, err)
	p.a.writeFile(totpFile, []byte(offer.Msg.Secret))
}

func (p *pool) requirePasswords() {
	t := p.t
	p.a.awaitOutput("console", "#login=")
	browser := p.remotePasswords()
	logIn := func(user, code string) *v1.PasswordLogInResponse {
		answer, err := browser.LogIn(t.Context(), connect.NewRequest(&v1.PasswordLogInRequest{User: user, Password: storedPassword, Code: code}))
		require.NoError(t, err)
		return answer.Msg
	}
	session := logIn("night-shift", "").Session
	require.Equal(t, "viewer", session.GetRole())
	require.WithinDuration(t, p.a.now().Add(3*24*time.Hour), session.Expires.AsTime(), timeout)

	require.True(t, logIn("it", "").CodeRequired)
	code, err := totp.GenerateCode(p.a.readFile(totpFile), p.a.now().Add(30*time.Second)) // the confirmation may have used the current one
	require.NoError(t, err)
	require.Equal(t, "admin", logIn("it", code).Session.GetRole())

	_, err = browser.LogIn(t.Context(), connect.NewRequest(&v1.PasswordLogInRequest{User: "night-shift", Password: "another password"}))
	require.Equal(t, connect.CodeUnauthenticated, connect.CodeOf(err))
}

// remotePasswords returns a client of a's console on otherConsolePort.
func (p *pool) remotePasswords() holdfastv1connect.PasswordsClient {
	ip, _, err := net.SplitHostPort(p.a.Addresses[model.LinkManagement])
	require.NoError(p.t, err)
	console := "https://" + net.JoinHostPort(ip, otherConsolePort)
	return holdfastv1connect.NewPasswordsClient(p.consoleClient(p.a.readFile(consoleCAFile)), console, connect.WithProtoJSON())
}
