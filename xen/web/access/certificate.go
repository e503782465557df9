package access

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"holdfast/xen/api"
	"holdfast/xen/member"
)

// certificateFile is in the member's folder, and has its certificate, the CA's, and its key. A browser's exception holds for one
// certificate, so that must survive a restart.
const certificateFile = "remote-certificate.pem"

// CertificatePath returns where that file is, given the member's folder.
func CertificatePath(state string) string { return filepath.Join(state, certificateFile) }

const (
	day = 24 * time.Hour
	// A certificate is valid around the time of its issue, for clocks that are wrong. Apple's systems accept 825 days in all.
	validBefore, validAfter = 200 * day, 600 * day
	renewBefore             = 100 * day
)

// Certificate returns this member's certificate for an address. That is current if it still fits, and otherwise the stored one or a new one.
func (m *Manager) Certificate(a *Authority, address netip.Addr, current *tls.Certificate) (*tls.Certificate, error) {
	now := m.cfg.Clock()
	if current != nil && a.fits(current, address, now) {
		return current, nil
	}
	path := CertificatePath(m.cfg.State)
	if stored, err := tls.LoadX509KeyPair(path, path); err == nil && a.fits(&stored, address, now) {
		return &stored, nil
	}
	text, err := a.issue(m.State().Self.Name, address, now)
	if err != nil {
		return nil, err
	}
	if err := member.ReplaceFile(path, text, 0o600); err != nil {
		m.node.Log().Warn("cannot store the console's certificate", "error", err)
	}
	issued, err := tls.X509KeyPair(text, text)
	return &issued, err
}

// fits reports whether a certificate needs no renewal. One that seems to come from the future is kept: a clock that has lost its battery
// goes back, and browsers know the true time.
func (a *Authority) fits(c *tls.Certificate, address netip.Addr, now time.Time) bool {
	return len(c.Certificate) == 2 && bytes.Equal(c.Certificate[1], a.Certificate.Raw) &&
		slices.EqualFunc(c.Leaf.IPAddresses, a.addresses(address), net.IP.Equal) &&
		now.Before(c.Leaf.NotAfter.Add(-renewBefore)) && (now.After(c.Leaf.NotBefore) || now.Before(earliest))
}

// earliest is before this code was written, so a clock that shows less is wrong.
var earliest = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// addresses leaves out one that the CA may not vouch for, because it would make the certificate invalid for the command line too.
func (a *Authority) addresses(address netip.Addr) []net.IP {
	if !a.Permits(address) {
		return nil
	}
	return []net.IP{address.AsSlice()}
}

// issue returns the content of certificateFile.
func (a *Authority) issue(name string, address netip.Addr, now time.Time) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if now.Before(earliest) {
		now = earliest
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{"Holdfast"}, CommonName: "Holdfast member " + name},
		NotBefore: now.Add(-validBefore), NotAfter: now.Add(validAfter),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, BasicConstraintsValid: true,
		DNSNames: []string{api.ServerName}, IPAddresses: a.addresses(address),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, a.Certificate, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return slices.Concat(encodePEM("CERTIFICATE", certificate), a.PEM(), encodePEM("PRIVATE KEY", private)), nil
}

// PEM returns the CA's certificate.
func (a *Authority) PEM() []byte { return encodePEM("CERTIFICATE", a.Certificate.Raw) }

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
