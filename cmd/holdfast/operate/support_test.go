package operate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// unpackBundle returns the files of a bundle by their names below its folder.
func unpackBundle(t *testing.T, bundle []byte) map[string]string {
	t.Helper()
	plain, err := gzip.NewReader(bytes.NewReader(bundle))
	require.NoError(t, err)
	files := map[string]string{}
	for archive := tar.NewReader(plain); ; {
		header, err := archive.Next()
		if err == io.EOF {
			return files
		}
		require.NoError(t, err)
		content, err := io.ReadAll(archive)
		require.NoError(t, err)
		_, name, _ := strings.Cut(header.Name, "/")
		files[name] = string(content)
	}
}

func readBundle(t *testing.T, path string) map[string]string {
	t.Helper()
	bundle, err := os.ReadFile(path)
	require.NoError(t, err)
	return unpackBundle(t, bundle)
}

// spellings returns a secret as text, in hex, and in base64 at each of the three positions that it can have within other data.
func spellings(secret []byte) []string {
	all := []string{string(secret), hex.EncodeToString(secret), strings.ToUpper(hex.EncodeToString(secret))}
	for skip := range 3 {
		whole := secret[skip:][:(len(secret)-skip)/3*3]
		all = append(all, base64.StdEncoding.EncodeToString(whole), base64.URLEncoding.EncodeToString(whole))
	}
	return all
}

// secrets are those that were planted in a pool, by what they are.
type secrets map[string][]byte

func TestABundleHasNoSecrets(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, planted := daemontest.Start(t), secrets{}
		for _, word := range []string{"mail", "webhook", "heartbeat", "vnc", "kernel", "comment", "toml", "password"} {
			planted[word] = []byte("planted-in-" + word)
		}
		var authority atomic.Pointer[string]
		p.A.Hooks.Step = func(n *engine.Node) { authority.Store(new(n.Pool().Document(model.DocumentKey{Number: 11}).Data)) }
		planted.install(t, p)
		p.A.Settings = "vncpasswd = 'planted-in-vnc'\nextra = 'key=planted-in-kernel'\n# planted-in-comment\n"
		p.A.ProtectDisk("db", "ha", 1<<20)
		for _, command := range []string{
			"config db vcpus=2",
			"settings remote.enabled=on mail.server=smtp.example.org:587 mail.from=plant@example.org mail.to=it@example.org mail.user=plant " +
				"mail.password=planted-in-mail webhook.url=https://example.org/planted-in-webhook heartbeat.url=https://example.org/planted-in-heartbeat",
		} {
			_, _, code := holdfast(t, p.A.Socket, strings.Fields(command)...)
			require.Zero(t, code)
		}
		time.Sleep(2 * time.Minute) // the channels fail, with errors about the secret URLs
		planted.invite(t, p.A)
		planted["TOTP"], planted["hash"] = []byte(addRootWithTOTP(t, p.A, "planted-in-password")), []byte("$argon2id$v=19$")
		var keys struct{ Key, SigningKey []byte }
		require.NoError(t, json.Unmarshal([]byte(*authority.Load()), &keys))
		planted["the CA's key"], planted["the pool's signing key"] = keys.Key, keys.SigningKey

		path := filepath.Join(t.TempDir(), "support.tar.gz")
		_, _, code := holdfast(t, p.B.Socket, "support", path)
		require.Zero(t, code)
		files := readBundle(t, path)
		assert.Contains(t, files["doctor.json"], "heartbeat from")
		for _, m := range []string{"member-a/", "member-b/", "member-w/"} {
			assert.Equal(t, 2, strings.Count(files[m+"guests.cfg"], "vncpasswd = (hidden)\n"), "in the current and the pending configuration")
			assert.Regexp(t, `"mail.password": +"\(set\)"`, files[m+"status.json"])
			assert.Contains(t, files[m+"holdfast.toml"], "management")
		}
		planted.assertAbsent(t, files)
	})
}

func (s secrets) assertAbsent(t *testing.T, files map[string]string) {
	for what, secret := range s {
		require.GreaterOrEqual(t, len(secret), 12, what)
		for name, content := range files {
			for _, spelling := range spellings(secret) {
				assert.False(t, strings.Contains(content, spelling), "%s has the secret %q", name, what)
			}
		}
	}
}

// install gives the members configuration files and no way out, and notes their keys.
func (s secrets) install(t *testing.T, p *daemontest.Pool) {
	for i, m := range []*daemontest.Member{p.A, p.B, p.W} {
		ip := fmt.Sprintf("127.0.0.%d1", i+1)
		m.Stop()
		m.Hooks.DialOut = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
		config, state := m.Install(member.Network{Management: ip, Port: member.Port})
		text, err := os.ReadFile(config)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(config, append(text, "# planted-in-toml\n"...), 0o600))
		identity, err := member.ReadIdentity(state)
		require.NoError(t, err)
		s["the key of "+m.Name()] = identity.Key
		m.Start()
		for _, other := range []*daemontest.Member{p.A, p.B, p.W} {
			awaitListed(other, m.Name(), ip)
		}
	}
}

// invite makes tokens for a host and for a user.
func (s secrets) invite(t *testing.T, m *daemontest.Member) {
	pool := daemontest.Client(m.Socket)
	host, err := pool.Invite(t.Context(), connect.NewRequest(&v1.InviteRequest{Role: "host"}))
	require.NoError(t, err)
	invitation, err := member.ParseToken(host.Msg.Token)
	require.NoError(t, err)
	s["invitation"], s["invitation's secret"] = []byte(host.Msg.Token), invitation.Secret

	access := api.ServiceClient(pool, holdfastv1connect.NewAccessClient)
	user, err := access.InviteUser(t.Context(), connect.NewRequest(&v1.InviteUserRequest{User: "night-shift", Role: "operator"}))
	require.NoError(t, err)
	token, err := api.ParseLoginToken(user.Msg.Token)
	require.NoError(t, err)
	s["user's token"], s["user's secret"] = []byte(user.Msg.Token), []byte(token.Secret)
}

func TestABundleHasEveryReachableMembersFiles(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.ProtectDisk("db", "ha", 1<<20)
		p.W.PowerOff()
		p.A.Await(func(s *v1.StatusResponse) bool { return memberNamed(s, "w").State == v1.Member_SILENT })
		out, messages, code := holdfast(t, p.A.Socket, "support", "--json", filepath.Join(t.TempDir(), "x"))
		require.Zero(t, code)
		assert.Contains(t, messages, "Missing member-w/: w is unreachable")
		assert.True(t, json.Valid([]byte(out)))

		var bundle bytes.Buffer
		messages, code = run(t.Context(), &bundle, p.A.Socket, "support", "-")
		require.Zero(t, code)
		assert.Contains(t, messages, "to standard output")
		files := unpackBundle(t, bundle.Bytes())
		for name, want := range map[string]string{
			"status.json": `"db"`, "events.jsonl": `"db"`, "goroutines.txt": "node.(*Node)", "metrics.txt": "holdfast_quorum", "versions.txt": "holdfastd",
			"pool.json": `"size": 1048576`, "guests.cfg": "pvh",
		} {
			for _, name := range []string{"member-a/" + name, "member-b/" + name} {
				assert.True(t, strings.Contains(files[name], want), "%s lacks %s", name, want)
				assert.Contains(t, files["README"], name)
			}
		}
		assert.Contains(t, files["doctor.json"], "w does not answer")
		assert.Regexp(t, `Not collected.*\n  member-w/ +w is unreachable`, files["README"])

		history, _, _ := holdfast(t, p.A.Socket, "events", "b", "--json")
		assert.Regexp(t, `root collected the files of b for a support bundle.",\s+"author": +"root"`, history)
	})
}

func TestABundleIsWrittenWithoutTheDaemon(t *testing.T) {
	folder := t.TempDir()
	t.Setenv("PATH", folder) // with one of the tools
	at := func(name string) string { return filepath.Join(folder, name) }
	for name, content := range map[string]string{
		"holdfast.toml": "patience = = 2 # planted\n", "events": `{"text":"the disk is full"}` + "\n", "identity.json": "planted", "log": "planted",
		"journalctl": "#!/bin/sh\necho 'xl: vncpasswd=planted is too long'\n",
	} {
		require.NoError(t, os.WriteFile(at(name), []byte(content), 0o700))
	}
	for range 2 { // the second one replaces the first
		_, messages, code := holdfast(t, at("api.sock"), "support", at("out.tar.gz"), "--config", at("holdfast.toml"), "--state", folder)
		require.Zero(t, code)
		assert.Contains(t, messages, "cannot reach the daemon")
	}
	info, err := os.Stat(at("out.tar.gz"))
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o600), info.Mode())
	files := readBundle(t, at("out.tar.gz"))
	assert.Equal(t, "patience = = 2 \n", files["local/holdfast.toml"])
	assert.Contains(t, files["local/events.jsonl"], "the disk is full")
	assert.Equal(t, "xl: vncpasswd=(hidden) is too long\n", files["local/journal.txt"])
	assert.Regexp(t, `local/xl-info.txt +xl is not installed`, files["README"])
	for name, content := range files {
		assert.NotContains(t, content, "planted", name)
	}

	_, messages, code := holdfast(t, at("api.sock"), "support", at("log"))
	assert.Equal(t, exitRefused, code)
	assert.Contains(t, messages, "is not a support bundle, so it is not replaced")
}

func TestAnInterruptedBundleLeavesNothing(t *testing.T) {
	socket, folder := filepath.Join(t.TempDir(), "s"), t.TempDir()
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	defer l.Close()
	ctx, interrupt := context.WithTimeout(t.Context(), time.Minute)
	go func() { // a daemon that hangs
		if conn, err := l.Accept(); err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		interrupt()
	}()
	_, code := run(ctx, io.Discard, socket, "support", filepath.Join(folder, "out.tar.gz"))
	assert.Equal(t, exitInterrupted, code)
	left, err := os.ReadDir(folder)
	require.NoError(t, err)
	assert.Empty(t, left)
}
