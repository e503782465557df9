package access

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/api"
)

var today = time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)

func newAuthority(t *testing.T, members ...netip.Addr) *Authority {
	d, err := generateAuthority("plant", members)
	require.NoError(t, err)
	a, err := d.parse()
	require.NoError(t, err)
	return a
}

func verify(a *Authority, leaf *x509.Certificate, name string, at time.Time) error {
	roots := x509.NewCertPool()
	roots.AddCert(a.Certificate)
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, CurrentTime: at})
	return err
}

func TestAuthorityCannotVouchForPublicSites(t *testing.T) {
	a := newAuthority(t, netip.MustParseAddr("10.0.0.11"), netip.MustParseAddr("192.0.2.7"))
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	for name, permitted := range map[string]bool{
		api.ServerName: true, "10.9.9.9": true, "fd00::1": true, "192.0.2.7": true,
		"example.org": false, "localhost": false, "192.0.2.8": false, "2001:db8::1": false,
	} {
		template := &x509.Certificate{NotBefore: today, NotAfter: today.Add(day), DNSNames: []string{name}}
		if ip := net.ParseIP(name); ip != nil {
			template.DNSNames, template.IPAddresses = nil, []net.IP{ip}
		}
		der, err := x509.CreateCertificate(rand.Reader, template, a.Certificate, key.Public(), a.key)
		require.NoError(t, err)
		leaf, err := x509.ParseCertificate(der)
		require.NoError(t, err)
		assert.Equal(t, permitted, verify(a, leaf, name, today) == nil, name)
	}
}

func TestCertificateRenewal(t *testing.T) {
	a, address, now := newAuthority(t), netip.MustParseAddr("10.0.0.11"), today
	m := &Manager{cfg: Config{State: t.TempDir(), Clock: func() time.Time { return now }}}
	m.state.Store(&State{})
	get := func() *tls.Certificate {
		c, err := m.Certificate(a, address, nil)
		require.NoError(t, err)
		return c
	}
	first := get()
	assert.NoError(t, verify(a, first.Leaf, "10.0.0.11", today.Add(-190*day)), "the member's clock may be ahead")
	assert.LessOrEqual(t, first.Leaf.NotAfter.Sub(first.Leaf.NotBefore), 825*day)
	info, err := os.Stat(filepath.Join(m.cfg.State, certificateFile))
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o600), info.Mode())

	for _, now = range []time.Time{today.Add(490 * day), time.Unix(0, 0)} {
		assert.Equal(t, first.Leaf.Raw, get().Leaf.Raw, "at %v", now)
	}
	for _, now = range []time.Time{today.Add(510 * day), today.AddDate(30, 0, 0), today} {
		assert.NoError(t, verify(a, get().Leaf, "10.0.0.11", now.Add(300*day)), "at %v", now)
	}

	address = netip.MustParseAddr("10.0.0.22")
	assert.NoError(t, verify(a, get().Leaf, "10.0.0.22", today))
	address = netip.MustParseAddr("192.0.2.1")
	assert.NoError(t, verify(a, get().Leaf, api.ServerName, today), "an address beyond the CA's constraints does not stop the command line")
}

func TestUsersFitIntoTheirDocument(t *testing.T) {
	var d users
	for i := range maxUsers {
		u, err := d.add(fmt.Sprintf("%0*d", maxName, i), api.Operator, strings.Repeat("<", 200), today)
		require.NoError(t, err)
		u.Invitation, u.InvitedUntil, u.InvitedBy = digestOf(""), today, u.AddedBy
		for range maxCredentials {
			u.Credentials = append(u.Credentials, digestOf(""))
		}
	}
	_, err := d.add("one-more", api.Viewer, "root", today)
	assert.ErrorContains(t, err, "already has 50 users")
	text, err := json.Marshal(d)
	require.NoError(t, err)
	assert.LessOrEqual(t, len(text), model.MaxDocument)
}

func TestOriginsFitIntoTheirDocument(t *testing.T) {
	const ofUser, adoptedOfUser, ofAuthority = 6 + maxCredentials, 2, 2
	late := origin{1e12 - 1, math.MaxUint32}
	d := originsDocument{Format: format, Origins: map[grant]origin{}, Adopted: map[grant]origin{}}
	for i := range maxUsers*ofUser + ofAuthority {
		d.Origins[newGrant("any", i)] = late
	}
	for i := range maxUsers * adoptedOfUser {
		d.Adopted[newGrant("any", i)] = late
	}
	d.Former = slices.Repeat([]grant{grantedAt("", late)}, maxFormer)
	text, err := json.Marshal(d)
	require.NoError(t, err)
	assert.LessOrEqual(t, len(text), model.MaxDocument)
}

func TestAccountsBecomeValidNames(t *testing.T) {
	for _, account := range []string{"root", "user 1000", `WARD\it`, "-x", "schwester-ü", strings.Repeat("ü", 100)} {
		assert.NoError(t, checkName(userName(account)), account)
	}
	assert.Equal(t, "it@example.org", userName("it@example.org"))
}

func TestLedger(t *testing.T) {
	folder, log := t.TempDir(), slog.New(slog.DiscardHandler)
	link := func(user string, n int, now time.Time) *ticket {
		id := fmt.Sprint(user, n)
		return &ticket{User: user, UserID: "id", Nonce: id, Session: id, End: now.Add(linkTime).Unix(), SessionEnd: now.Add(time.Hour).Unix()}
	}
	var l ledger
	l.open(folder, log)
	for n := range maxSessions {
		require.NoError(t, l.admit(link("it", n, today), today, nil))
	}
	assert.ErrorContains(t, l.admit(link("it", 100, today), today, nil), "too often", "dropping an entry would let its link work again")
	assert.NoError(t, l.admit(link("night-shift", 0, today), today, nil))

	later := today.Add(linkTime)
	require.NoError(t, l.admit(link("it", 100, later), later, nil))
	assert.Equal(t, []bool{false, true, true}, []bool{l.isOpen("it0"), l.isOpen("it1"), l.isOpen("it100")})

	later = today.Add(2 * time.Hour)
	require.NoError(t, l.admit(link("it", 101, later), later, nil))
	assert.Len(t, *l.entries.Load(), 1)

	for text, open := range map[string]bool{
		`{"format":1,"entries":[{"nonce":"n","session":"n","user":"it","linkEnd":1,"sessionEnd":2}]}`: true,
		`{"format":2,"entries":[{"nonce":"n"}]}`:                                                      false,
		`{"format":1,"entries":[{"nonce":"n"}`:                                                        false,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(folder, ledgerFile), []byte(text), 0o600))
		l.open(folder, log)
		assert.Equal(t, open, l.isOpen("n"), text)
	}
}

// FuzzTicket checks that only the exact text that was signed is accepted, and that it has what was signed.
func FuzzTicket(f *testing.F) {
	key := []byte(strings.Repeat("k", signingKeyBytes))
	genuine := &ticket{Member: 1, User: "it", UserID: "id", Role: api.Viewer, Nonce: "n", End: 5}
	signed := genuine.sign(key, kindSession)
	_, mac, _ := strings.Cut(signed, ".")
	raised := *genuine
	raised.Role = api.Admin
	body, _, _ := strings.Cut(raised.sign(key, kindSession), ".")
	for _, seed := range []string{signed, signed + "=", signed[1:], body + "." + mac, body, genuine.sign(key, kindLink), genuine.sign(nil, kindSession), "", "."} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if parsed := parseTicket(text, key, kindSession); text == signed {
			assert.Equal(t, genuine, parsed)
		} else {
			assert.Nil(t, parsed)
		}
	})
}
