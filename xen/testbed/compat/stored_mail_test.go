package compat

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/freeport"
	"holdfast/xen/testbed/tools"
)

// The files of the mail server are in the state folder of a.
const (
	mailAddressFile     = "mail/address"
	mailCertificateFile = "mail/certificate.pem"
	mailKeyFile         = "mail/key.pem"
	mailUsersFile       = "mail/users"
)

// storeMail has the pool send mail to a server that needs TLS and a password, and has a self-signed certificate.
func (p *pool) storeMail() {
	t := p.t
	address := freeport.Address(t)
	ip, _, err := net.SplitHostPort(address)
	require.NoError(t, err)
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(100, 0, 0), IPAddresses: []net.IP{net.ParseIP(ip)}}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	p.a.writeFile(mailAddressFile, []byte(address))
	p.a.writeFile(mailCertificateFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}))
	p.a.writeFile(mailKeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	p.a.writeFile(mailUsersFile, []byte("plant:mail-secret\n"))
	p.a.succeeds("settings mail.server=" + address + " mail.security=tls mail.user=plant mail.password=mail-secret mail.from=plant@example.org" +
		" mail.to=it@example.org,night-shift@example.org --from-file mail.ca=" + filepath.Join(p.a.state, mailCertificateFile))
}

// requireMail starts that server, and checks that it accepts the pool's mail. Without Mailpit, the rest of the test is skipped.
func (p *pool) requireMail() {
	t := p.t
	program, address := tools.Program(t, "mailpit"), p.a.readFile(mailAddressFile)
	require.Eventually(t, func() bool { // like freeport, it holds the UDP port against other runs of this test
		reservation, err := net.ListenPacket("udp", address)
		if err == nil {
			t.Cleanup(func() { _ = reservation.Close() })
		}
		return err == nil
	}, timeout, 100*time.Millisecond, "%s is in use", address)

	server := exec.CommandContext(t.Context(), program, "--quiet", "--disable-version-check", "--smtp-disable-rdns",
		"--database", "mail/database", "--listen", "unix:"+filepath.Join(p.a.Sockets, "mailpit")+":600",
		"--smtp", address, "--smtp-auth-file", mailUsersFile, "--smtp-allowed-recipients", `^(it|night-shift)@example\.org$`,
		"--smtp-require-tls", "--smtp-tls-cert", mailCertificateFile, "--smtp-tls-key", mailKeyFile)
	server.Dir, server.Env, server.Stderr = p.a.state, []string{}, os.Stderr
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		output, err := p.a.holdfast("alert test")
		assert.NoError(t, err, output)
		assert.Contains(t, output, "mail")
	}, timeout, 500*time.Millisecond)
}
