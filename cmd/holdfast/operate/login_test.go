package operate

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// workstation is a machine that is no member.
type workstation struct {
	t    *testing.T
	pool *daemontest.Pool
	file string
}

func (w workstation) run(ctx context.Context, args ...string) (output string, code int) {
	var out bytes.Buffer
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(Commands(Terminal{
		In: strings.NewReader(""), Out: &out, Err: &out, Now: time.Now, Dial: daemontest.Client, LoginFile: w.file,
		DialRemote: func(ctx context.Context, address string) (net.Conn, error) {
			return w.pool.Links.Dial(ctx, "127.0.0.1", address)
		},
	})...)
	root.SetArgs(args)
	if err := root.ExecuteContext(ctx); err != nil {
		out.WriteString(err.Error())
		code = exitUsage
		if exit, is := errors.AsType[*Exit](err); is {
			code = exit.Code
		}
	}
	return out.String(), code
}

func (w workstation) expect(code int, text string, args ...string) string {
	w.t.Helper()
	output, got := w.run(w.t.Context(), args...)
	assert.Equal(w.t, code, got, "%v: %s", args, output)
	assert.Contains(w.t, output, text, args)
	assert.NotContains(w.t, output, "sudo", args)
	return output
}

// remotePool returns a pool with remote access, and a function that logs a user in on a new workstation.
func remotePool(t *testing.T) (*daemontest.Pool, func(user, role string) workstation) {
	p := daemontest.Start(t)
	for m, address := range map[*daemontest.Member]string{p.B: "127.0.0.1:9481", p.W: "127.0.0.1:9482"} {
		m.Remote = member.API{Listen: address}
		m.Stop()
		m.Start()
	}
	time.Sleep(5 * time.Second)
	_, errs, code := holdfast(t, p.A.Socket, "console")
	require.Equal(t, exitRefused, code)
	require.Contains(t, errs, "holdfast console --enable")
	ca := filepath.Join(t.TempDir(), "ca.pem")
	out, _, code := holdfast(t, p.A.Socket, "console", "--enable", "--ca", ca)
	require.Zero(t, code)
	require.Regexp(t, `(?s)logs root in as admin.*https://127.0.0.1:9471/#login=.*([0-9A-F]{2}:){31}`, out)
	require.FileExists(t, ca)
	time.Sleep(2 * time.Second)

	return p, func(user, role string) workstation {
		out, _, _ := holdfast(t, p.A.Socket, "invite", "user", user, "--role", role)
		w := workstation{t, p, filepath.Join(t.TempDir(), "holdfast", "login.json")}
		w.expect(0, "as "+user+", with the role "+role, "login", regexp.MustCompile(`hfu1-\S+`).FindString(out))
		return w
	}
}

func TestCommandsFromAnotherMachine(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, logIn := remotePool(t)
		p.A.ProtectDisk("db", "ha", 1<<20)
		admin, operator := logIn("it", "admin"), logIn("night-shift", "operator")
		info, err := os.Stat(admin.file)
		require.NoError(t, err)
		assert.Equal(t, os.FileMode(0o600), info.Mode())

		operator.expect(0, "db", "status")
		assert.Regexp(t, `"by": +"w"`, operator.expect(0, "", "status", "--via", "w", "--json"))
		operator.expect(0, "", "protect", "db", "restart")
		operator.expect(0, "night-shift", "events", "db")
		operator.expect(exitRefused, "requires an administrator", "settings", "remote.session=1h")
		operator.expect(exitRefused, "requires the role admin", "access", "list")
		admin.expect(0, "", "backup", "db", filepath.Join(t.TempDir(), "db.tar"))
		for _, local := range []string{"upgrade", "address", "maintain --until-boot", "protect db ha --from db.cfg", "config db --add-disk xvdb=/dev/sdb"} {
			admin.expect(exitUsage, "Run it on a member", strings.Fields(local)...)
		}

		assert.Regexp(t, `night-shift +operator +\S+ by root +1 logged in`, admin.expect(0, "w serves https://127.0.0.1:9482/", "access", "list"))
		admin.expect(exitUsage, "there is no user", "access", "remove", "nobody")
		admin.expect(0, "Removed night-shift.\n", "access", "remove", "night-shift")
		succeeds(t, p.A, "console") // makes root a user
		assert.Regexp(t, `^Removed root. These users were added by root, and keep their access: .*\(admin\)`, succeeds(t, p.A, "access", "remove", "root"))
		operator.expect(exitRefused, "revoked", "status")
		operator.expect(0, "Logged out", "logout")

		stolen, err := os.ReadFile(admin.file)
		require.NoError(t, err)
		admin.expect(0, "Logged out", "logout")
		require.NoFileExists(t, admin.file)
		require.NoError(t, os.WriteFile(admin.file, stolen, 0o600))
		admin.expect(exitRefused, "revoked", "status")
	})
}

func TestRemoteCommandsFailOver(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, logIn := remotePool(t)
		w := logIn("it", "admin")
		logIn("night-shift", "viewer")

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		time.AfterFunc(3*time.Second, p.A.PowerOff)
		output, code := w.run(ctx, "status", "--watch", "--json")
		assert.Equal(t, exitInterrupted, code, output)
		assert.Regexp(t, `(?s)"by": +"a".*"by": +"b"`, output)

		w.expect(exitUnfinished, "could not reach a", "access", "remove", "night-shift")
		p.B.PowerOff()
		time.Sleep(10 * time.Second)
		w.expect(exitRefused, "no quorum", "clear")
		p.W.PowerOff()
		w.expect(exitNoAnswer, "no member of the pool answers", "clear")
		w.expect(exitNoAnswer, "logout --forget", "logout")
		w.expect(0, "stays valid", "logout", "--forget")
	})
}

func TestLoginPinsThePool(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, _ := remotePool(t)
		out, _, _ := holdfast(t, p.A.Socket, "invite", "user", "it", "--role", "admin")
		text := regexp.MustCompile(`hfu1-\S+`).FindString(out)
		other, err := api.ParseLoginToken(text)
		require.NoError(t, err)
		other.CA[0]++
		w := workstation{t, p, filepath.Join(t.TempDir(), "login.json")}
		w.expect(exitNoAnswer, "not from the pool's CA", "login", other.Encode())

		p.A.PowerOff()
		time.Sleep(10 * time.Second)
		w.expect(0, "Logged in", "login", text)
		w.expect(exitRefused, "logout", "login", text)
		w.file += ".second"
		w.expect(exitRefused, "already used", "login", text)
	})
}
