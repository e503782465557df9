package setup

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member"
	"holdfast/xen/web/access"
)

// pageCertificate returns the self-signed one of the set-up page, which it creates once. It does not name the machine.
func (s *service) pageCertificate() (*tls.Certificate, error) {
	path := s.path(certificateFile)
	if stored, err := tls.LoadX509KeyPair(path, path); err == nil {
		return &stored, nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Holdfast set-up"},
		NotBefore: time.Now().AddDate(0, -1, 0), NotAfter: time.Now().AddDate(2, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	public, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: public})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	if err := member.ReplaceFile(path, text, 0o600); err != nil {
		return nil, err
	}
	created, err := tls.X509KeyPair(text, text)
	return &created, err
}

// console returns where this member's daemon serves the console, and the certificate that browsers get there.
func (s *service) console(ctx context.Context) (*v1.Console, *tls.Certificate, error) {
	identity, identityErr := member.ReadIdentity(s.State)
	config, configErr := member.ReadConfig(s.ConfigFile)
	if err := cmp.Or(identityErr, configErr); err != nil {
		return nil, nil, err
	}
	answer, err := api.ServiceClient(s.pool, rpc.NewAccessClient).ListUsers(ctx, connect.NewRequest(&v1.ListUsersRequest{}))
	if err != nil {
		return nil, nil, errors.New("the daemon does not answer. If that lasts, read its log: journalctl -u holdfastd")
	}
	if !answer.Msg.Enabled || config.API.Listen == member.ListenOff {
		return nil, nil, errors.New("remote access is off. To switch it on: holdfast console --enable")
	}
	at := slices.IndexFunc(answer.Msg.Consoles, func(c *v1.Console) bool { return c.Member == identity.Name })
	if at < 0 {
		return nil, nil, errors.New("the daemon does not serve it. To see why: holdfast console")
	}
	certificate, err := tls.LoadX509KeyPair(config.API.Certificate, config.API.Key)
	if err != nil { // like the daemon, fall back on the one from the pool's CA
		path := access.CertificatePath(s.State)
		certificate, err = tls.LoadX509KeyPair(path, path)
	}
	return answer.Msg.Consoles[at], &certificate, err
}
