package api

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/netip"
	"strings"
)

// ServerName is the name in every certificate that a pool's CA issues. The command line asks for it in place of an address, which may
// change. The top-level domain is reserved by RFC 2606.
const ServerName = "holdfast.invalid"

// QuorumHeader is "true" or "false" in answers to remote callers, so that a client can prefer a member with quorum.
const QuorumHeader = "Holdfast-Quorum"

// AddressHeader has the IP address and port that the responding member has published, in its answer to WhoAmI.
const AddressHeader = "Holdfast-Address"

// BrowserKeyHeader has a random text in every request of the console. A session that began with one needs it in addition to its cookie.
// A WebSocket cannot have headers, and uses the query parameter BrowserKeyParameter.
const (
	BrowserKeyHeader    = "Holdfast-Browser-Key"
	BrowserKeyParameter = "browser-key"
)

const loginTokenPrefix = "hfu1-"

// LoginToken is what "holdfast invite user" prints, and "holdfast login" redeems.
type LoginToken struct {
	Pool      string   `json:"p"`
	Addresses []string `json:"a"` // of the members, each an IP address and a port
	CA        []byte   `json:"c"` // SHA-256 of the CA's certificate
	Secret    string   `json:"s"`
}

// Encode returns the line that people copy.
func (t *LoginToken) Encode() string {
	text, err := json.Marshal(t)
	if err != nil {
		panic(err) // it is plain data
	}
	return loginTokenPrefix + base64.RawURLEncoding.EncodeToString(text)
}

// ParseLoginToken is the inverse of Encode. It ignores spaces and line breaks, and its errors never repeat the text.
func ParseLoginToken(text string) (*LoginToken, error) {
	body, known := strings.CutPrefix(strings.Join(strings.Fields(text), ""), loginTokenPrefix)
	if !known {
		return nil, errors.New(`that is not a token from "holdfast invite user", which begins with ` + loginTokenPrefix)
	}
	t := &LoginToken{}
	data, err := base64.RawURLEncoding.DecodeString(body)
	if err != nil || json.Unmarshal(data, t) != nil || t.Secret == "" || !validTarget(t.Addresses, t.CA) {
		return nil, errors.New("the token is incomplete; copy the whole line")
	}
	return t, nil
}

func validTarget(addresses []string, ca []byte) bool {
	for _, address := range addresses {
		if _, err := netip.ParseAddrPort(address); err != nil {
			return false
		}
	}
	return len(addresses) > 0 && len(ca) == sha256.Size
}
