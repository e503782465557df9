package notify_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/freeport"
	"holdfast/xen/testbed/tools"
)

const (
	mailUser     = "plant"
	mailPassword = "correct-horse-7f3a"
	// patience only bounds how long a test that fails takes.
	patience = 2 * time.Minute
)

// mailpit is a real SMTP server, which requires TLS and a password.
type mailpit struct {
	t      *testing.T
	smtp   string // its address
	ca     string // its certificate, in PEM
	client *http.Client
}

// startMailpit starts one. security is --smtp-require-starttls or --smtp-require-tls.
func startMailpit(t *testing.T, security string, flags ...string) *mailpit {
	program := tools.Program(t, "mailpit")
	folder, err := os.MkdirTemp("", "mailpit") // not t.TempDir: its names are too long for a socket
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	write := func(name, content string) string {
		path := filepath.Join(folder, name)
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	certificate, key := selfSigned(t)
	socket := filepath.Join(folder, "http")
	m := &mailpit{t: t, smtp: freeport.On(t, "127.0.0.1"), ca: certificate, client: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
		DisableKeepAlives: true,
	}}}
	cmd := exec.Command(program, append(flags, security, "--disable-version-check", "--smtp-disable-rdns", "--quiet",
		"--database", filepath.Join(folder, "db"), "--listen", "unix:"+socket+":600", "--smtp", m.smtp,
		"--smtp-auth-file", write("passwords", mailUser+":"+mailPassword+"\n"),
		"--smtp-tls-cert", write("certificate", certificate), "--smtp-tls-key", write("key", key))...)
	cmd.Env, cmd.Stderr = []string{}, os.Stderr // it takes settings from the environment too
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	for network, address := range map[string]string{"unix": socket, "tcp": m.smtp} {
		eventually(t, "Mailpit listens", func() bool {
			conn, err := net.Dial(network, address)
			return err == nil && conn.Close() == nil
		})
	}
	return m
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(200 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "waited in vain until %s", what)
	}
}

func selfSigned(t *testing.T) (certificate, key string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		NotBefore:   time.Unix(0, 0), // virtual time begins in 2000
		NotAfter:    time.Now().Add(24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

// virtual runs a test in virtual time, which stands still while a goroutine waits for the server's socket.
func (m *mailpit) virtual(test func(*testing.T)) {
	daemontest.Virtual(m.t, func(t *testing.T) {
		m.t = t
		test(t)
	})
}

// settings are those for sending to it.
func (m *mailpit) settings() []string {
	return []string{
		"mail.server=" + m.smtp, "mail.to=it@example.org", "mail.user=" + mailUser, "mail.password=" + mailPassword, "mail.ca=" + m.ca,
		"alert.after=8s", "report.at=off",
	}
}

func (m *mailpit) get(path string, into any) {
	m.t.Helper()
	answer, err := m.client.Get("http://localhost/api/v1/" + path)
	require.NoError(m.t, err)
	defer answer.Body.Close()
	require.Equal(m.t, http.StatusOK, answer.StatusCode)
	require.NoError(m.t, json.NewDecoder(answer.Body).Decode(into))
}

type receivedMail struct {
	ID, MessageID, Subject, Text, HTML string
	To, Bcc                            []struct{ Address string }
	Header                             http.Header
}

func (m *mailpit) inbox() []receivedMail {
	var list struct{ Messages []receivedMail }
	m.get("messages", &list)
	slices.Reverse(list.Messages) // the oldest first
	return list.Messages
}

// await returns the first mail whose subject contains a text.
func (m *mailpit) await(subject string) (found receivedMail) {
	m.t.Helper()
	eventually(m.t, "a mail says "+subject, func() bool {
		inbox := m.inbox()
		i := slices.IndexFunc(inbox, func(r receivedMail) bool { return strings.Contains(r.Subject, subject) })
		if i >= 0 {
			m.get("message/"+inbox[i].ID, &found)
			m.get("message/"+inbox[i].ID+"/headers", &found.Header)
		}
		return i >= 0
	})
	m.t.Logf("%s\n%s", found.Subject, found.Text)
	return found
}

// outage is the way to a mail server that refuses connections until hang, and then accepts them and says nothing until repair.
type outage struct {
	mu              sync.Mutex
	hangs, repaired bool
	held            []net.Conn
}

func (o *outage) dial(ctx context.Context, network, address string) (net.Conn, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.repaired:
		return new(net.Dialer).DialContext(ctx, network, address)
	case o.hangs:
		client, server := net.Pipe()
		o.held = append(o.held, server)
		return client, nil
	}
	return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
}

func (o *outage) hang() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hangs = true
}

func (o *outage) holds() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.held) > 0
}

func (o *outage) repair() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.repaired = true
	for _, conn := range o.held {
		_ = conn.Close()
	}
}
