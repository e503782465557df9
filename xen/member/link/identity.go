package link

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"time"

	"holdfast/engine/model"
)

// ErrStranger is wrapped when who answers, or asks, has another key than it should have.
var ErrStranger = errors.New("its key is not the expected one")

// Fingerprint names a member's key: the SHA-256 sum of its public part, in hexadecimal digits.
type Fingerprint string

// FingerprintOf returns the name of a public key.
func FingerprintOf(key ed25519.PublicKey) Fingerprint {
	sum := sha256.Sum256(key)
	return Fingerprint(hex.EncodeToString(sum[:]))
}

// certificate wraps a key as TLS wants it. Its dates mean nothing: a member may wake after years, or in 1970.
func certificate(key ed25519.PrivateKey, names ...*url.URL) (tls.Certificate, error) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), URIs: names}
	template.NotAfter = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("link: make a certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// keyOf returns the key with which the other side has just proven who it is.
func keyOf(state tls.ConnectionState) (Fingerprint, error) {
	if len(state.PeerCertificates) != 1 {
		return "", errors.New("it shows no certificate")
	}
	key, ok := state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	if !ok {
		return "", errors.New("its key is of the wrong type")
	}
	return FingerprintOf(key), nil
}

// member returns whose key the other side has.
func (n *Net) member(state tls.ConnectionState) (model.NodeID, error) {
	key, err := keyOf(state)
	if err != nil {
		return model.NoNode, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, m := range n.members {
		if m.Key == key {
			return id, nil
		}
	}
	return model.NoNode, fmt.Errorf("%w (%.16s…)", ErrStranger, key)
}

// security returns how connections are made safe: TLS 1.3, with members' keys and nothing else on both sides. expect is who has
// to answer; NoNode: any member.
func (n *Net) security(expect model.NodeID, protocols ...string) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{n.certificate}, ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS13,
		NextProtos: protocols, SessionTicketsDisabled: true,
		InsecureSkipVerify: true, // VerifyConnection does it: there is no authority, no name and no date
		VerifyConnection: func(state tls.ConnectionState) error {
			if state.NegotiatedProtocol == protocolJoin {
				return nil // who wants to join proves that with a token
			}
			id, err := n.member(state)
			if err == nil && expect != model.NoNode && id != expect {
				err = fmt.Errorf("%w: it is that of member %d", ErrStranger, id)
			}
			return err
		},
	}
}

// DialJoin connects a machine that is no member yet, and will have key, to the member whose address and key its token says. A nil
// network is TCP. from is passed to Network.Dial.
func DialJoin(ctx context.Context, network Network, from, address string, expect Fingerprint, key ed25519.PrivateKey) (net.Conn, error) {
	if network == nil {
		network = tcp{}
	}
	own, err := certificate(key)
	if err != nil {
		return nil, err
	}
	raw, err := network.Dial(ctx, from, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, &tls.Config{
		Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS13, NextProtos: []string{protocolJoin},
		InsecureSkipVerify: true, // the key is compared instead
		VerifyConnection: func(state tls.ConnectionState) error {
			if found, err := keyOf(state); err != nil || found != expect {
				return errors.Join(err, fmt.Errorf("the machine at %s is not the member that issued the token", address))
			}
			return nil
		},
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}
