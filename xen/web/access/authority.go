package access

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"connectrpc.com/connect"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/settings"
)

var authorityKey = model.DocumentKey{Number: node.DocumentAuthority}

var errNoAuthority = fail(connect.CodeUnavailable, "the pool has no certificate authority yet. It creates one as soon as it has quorum")

// authorityDocument has the pool's private keys. Members trust each other completely, so each of them has a copy.
type authorityDocument struct {
	Format      int    `json:"format"`
	Certificate []byte `json:"certificate"` // DER
	Key         []byte `json:"key"`         // SEC 1, DER
	SigningKey  []byte `json:"signingKey"`  // of tickets
	// Holders are the members that have received SigningKey. It is replaced when one of them has left.
	Holders model.NodeSet `json:"holders"`
	// Enabled follows the setting. Nobody tracks Holders while that is off, so SigningKey is replaced when it is switched on.
	Enabled bool `json:"enabled"`
}

// Authority is the pool's certificate authority, and its key for tickets.
type Authority struct {
	Certificate *x509.Certificate

	key        *ecdsa.PrivateKey
	signingKey []byte
	enabled    bool
	holders    model.NodeSet
	data       string // the document
}

// readAuthority runs in the loop. It returns old if the document is still the same.
func readAuthority(n *node.Node, old *Authority) *Authority {
	data := n.Pool().Document(authorityKey).Data
	if old != nil && old.data == data {
		return old
	}
	var d authorityDocument
	if !n.Read(authorityKey, &d) || d.Format > format {
		return nil
	}
	a, err := d.parse()
	if err != nil {
		n.Log().Error("cannot decode the pool's certificate authority", "error", err)
		return nil
	}
	a.data = data
	return a
}

func (d *authorityDocument) parse() (a *Authority, err error) {
	a = &Authority{signingKey: d.SigningKey, holders: d.Holders, enabled: d.Enabled}
	if len(d.SigningKey) < signingKeyBytes {
		return nil, errors.New("its signing key is too short")
	}
	if a.Certificate, err = x509.ParseCertificate(d.Certificate); err != nil {
		return nil, err
	}
	a.key, err = x509.ParseECPrivateKey(d.Key)
	return a, err
}

const signingKeyBytes = 32

func newSigningKey() []byte {
	key := make([]byte, signingKeyBytes)
	_, _ = rand.Read(key) // it never fails
	return key
}

// errUpToDate ends a rewrite that another member has made unnecessary.
var errUpToDate = errors.New("up to date")

// MaintainAuthority creates the authority if there is none. It also replaces the signing key after a member has left, because that
// machine could otherwise forge sessions. While remote access is not needed, it only records that the setting is off.
func (m *Manager) MaintainAuthority(ctx context.Context, needed bool) error {
	s := m.State()
	switch a := s.Authority; {
	case a == nil && !needed, a != nil && a.enabled == s.Enabled && (!needed || a.holders == s.replicas):
		return nil
	}
	err := m.rewrite(ctx, func() (model.Command, error) {
		n := m.node
		var d authorityDocument
		if !n.Read(authorityKey, &d) {
			return m.newAuthority()
		}
		replicas, enabled := n.Pool().Members().All()|n.Voters(), settings.Read(n).Remote.Enabled
		if d.Holders == replicas && d.Enabled == enabled || d.Format > format {
			return model.Command{}, errUpToDate
		}
		if d.Holders&^replicas != 0 || enabled && !d.Enabled {
			d.SigningKey = newSigningKey()
		}
		d.Holders, d.Enabled = replicas, enabled
		return n.Write(authorityKey, d), nil
	})
	if errors.Is(err, errUpToDate) {
		_, err = m.Refresh()
	}
	return err
}

// newAuthority runs in the loop, for well under a millisecond.
func (m *Manager) newAuthority() (model.Command, error) {
	n := m.node
	members := n.Pool().Members().All()
	var addresses []netip.Addr
	for id := range members.All() {
		if address, err := netip.ParseAddrPort(n.Member(id).Addresses[model.LinkManagement]); err == nil {
			addresses = append(addresses, address.Addr())
		}
	}
	d, err := generateAuthority(m.cfg.Pool, addresses)
	d.Holders, d.Enabled = members|n.Voters(), settings.Read(n).Remote.Enabled
	return n.Write(authorityKey, d), err
}

// privateRanges have no public sites.
var privateRanges = []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "127.0.0.0/8", "fc00::/7", "::1/128"}

// generateAuthority returns a CA that is safe to import: its name constraints permit only private addresses, those of the members, and a
// reserved domain. It uses ECDSA because browsers reject Ed25519, and is valid whatever a clock says.
func generateAuthority(pool string, members []netip.Addr) (d authorityDocument, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return d, err
	}
	reserved := []string{api.ServerName}
	template := &x509.Certificate{
		// Browsers confuse CAs that have the same subject.
		Subject:   pkix.Name{Organization: []string{"Holdfast"}, CommonName: fmt.Sprintf("Holdfast pool %.32s %.8s", pool, rand.Text())},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // RFC 5280, 4.1.2.5: no expiry
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},

		PermittedDNSDomainsCritical: true, PermittedDNSDomains: reserved, PermittedEmailAddresses: reserved, PermittedURIDomains: reserved,
	}
	for _, text := range privateRanges {
		template.PermittedIPRanges = append(template.PermittedIPRanges, ipNet(netip.MustParsePrefix(text)))
	}
	for _, address := range members {
		if !permits(template, address) {
			template.PermittedIPRanges = append(template.PermittedIPRanges, ipNet(netip.PrefixFrom(address, address.BitLen())))
		}
	}
	d = authorityDocument{Format: format, SigningKey: newSigningKey()}
	if d.Certificate, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key); err != nil {
		return d, err
	}
	d.Key, err = x509.MarshalECPrivateKey(key)
	return d, err
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func permits(ca *x509.Certificate, address netip.Addr) bool {
	return slices.ContainsFunc(ca.PermittedIPRanges, func(r *net.IPNet) bool { return r.Contains(address.AsSlice()) })
}

// Permits reports whether the CA may issue a certificate for an address.
func (a *Authority) Permits(address netip.Addr) bool { return permits(a.Certificate, address) }
