package link

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"net"
	"net/netip"
	"net/url"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// A daemon names its machine in its certificate, as a URI among the subject's alternative names:
//
//	holdfast:machine?boot=3f9a…&mgmt=10.0.0.11:9470&a1=…
//
// So each handshake says which machine has the key.
const (
	machineScheme = "holdfast"
	machineName   = "machine"
)

// addressKeys are the URI's parameters, by link.
var addressKeys = [model.NumLinks]string{model.LinkA1: "a1", model.LinkA2: "a2", model.LinkManagement: "mgmt"}

// machineURI names a machine. Anybody who connects sees it, so it has only a hash of the boot ID.
func machineURI(boot string, addresses [model.NumLinks]string) *url.URL {
	sum := sha256.Sum256([]byte(boot))
	query := url.Values{"boot": {hex.EncodeToString(sum[:16])}}
	for link, address := range addresses {
		if address != "" {
			query.Set(addressKeys[link], address)
		}
	}
	return &url.URL{Scheme: machineScheme, Opaque: machineName, RawQuery: query.Encode()}
}

// machineOf returns the machine that a certificate names, if it names one.
func machineOf(certificate *x509.Certificate) (m runner.Machine, named bool) {
	for _, uri := range certificate.URIs {
		if uri.Scheme != machineScheme || uri.Opaque != machineName {
			continue
		}
		query := uri.Query()
		m.Boot = query.Get("boot")
		for link, key := range addressKeys {
			if _, err := netip.ParseAddrPort(query.Get(key)); err == nil {
				m.Addresses[link] = query.Get(key)
			}
		}
		return m, true
	}
	return m, false
}

// hostOf returns the IP address by which people know a machine.
func hostOf(m runner.Machine) string {
	host, _, _ := net.SplitHostPort(cmp.Or(m.Addresses[model.LinkManagement], m.Addresses[model.LinkA1], m.Addresses[model.LinkA2]))
	return host
}
