package access

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
)

// The kinds of ticket. The kind is signed too, so that one cannot be used as the other.
const (
	kindLink    = "link"
	kindSession = "session"
)

// ticket is the content of a link's secret, or of a session's cookie. Its text is base64url(JSON) "." base64url(HMAC-SHA256).
// Times are Unix seconds by the clock of Member.
type ticket struct {
	Member model.NodeID `json:"m"` // the only one that accepts it
	User   string       `json:"u"`
	UserID string       `json:"i,omitempty"` // empty: a temporary viewer, who is not in the pool's log
	Role   api.Role     `json:"r"`
	Nonce  string       `json:"n"` // of the link, and of the cookie that it was exchanged for
	Issued int64        `json:"t"`
	End    int64        `json:"e"`
	// Session is the same at all members to which a session was handed off. It is empty in a link that starts one, and
	// SessionEnd is then at most an upper bound.
	Session    string `json:"s,omitempty"`
	SessionEnd int64  `json:"x,omitempty"`
	// Makers are the remote callers through whose links it came about, the first one first. It is valid only while all of them are.
	Makers []maker `json:"k,omitempty"`
	// BrowserKey is the digest of the key that has to accompany a cookie; empty: none has to. A browser sends its cookies to every port
	// of a host, but lets only the console's own origin read that key.
	BrowserKey digest `json:"b,omitempty"`
}

// maker is a remote caller who has created a link.
type maker struct {
	UserID  string `json:"i"`
	Session string `json:"s,omitempty"` // of a browser
}

// maxMakers keeps a cookie within the size that browsers store.
const maxMakers = 16

func (t *ticket) expired(now time.Time) bool { return now.Unix() >= t.End }

func (t *ticket) sign(key []byte, kind string) string {
	text, err := json.Marshal(t)
	if err != nil {
		panic(err) // it is plain data
	}
	body := base64.RawURLEncoding.EncodeToString(text)
	return body + "." + signature(key, kind, body)
}

func signature(key []byte, kind, body string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(kind + "." + body))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// parseTicket returns nil unless text was signed with key. Nothing is decoded before that is known.
func parseTicket(text string, key []byte, kind string) *ticket {
	body, signed, _ := strings.Cut(text, ".")
	if !hmac.Equal([]byte(signed), []byte(signature(key, kind, body))) {
		return nil
	}
	t := &ticket{}
	if data, err := base64.RawURLEncoding.DecodeString(body); err != nil || json.Unmarshal(data, t) != nil {
		return nil
	}
	return t
}

// verify returns a ticket if it is genuine, meant for this member and not expired, and otherwise nil.
func (s *State) verify(text, kind string, now time.Time) *ticket {
	if s.Authority == nil {
		return nil
	}
	t := parseTicket(text, s.Authority.signingKey, kind)
	if t == nil || t.Member != s.Self.ID || t.expired(now) {
		return nil
	}
	return t
}
