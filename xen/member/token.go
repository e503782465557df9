package member

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/xen/member/link"
)

// ErrToken is wrapped when a token cannot be used.
var ErrToken = errors.New("token")

// Token lets one machine join a pool, once and for an hour. It is one line of text that people copy.
type Token struct {
	Pool    string           `json:"p"`
	Address string           `json:"a"` // of a member, host:port
	Key     link.Fingerprint `json:"k"` // of that member
	Role    Role             `json:"r"`
	Name    string           `json:"n,omitempty"` // the new member's; empty: that of its machine
	Secret  []byte           `json:"s"`
}

// Invitation is what the pool remembers of a token.
type Invitation struct {
	Role    Role      `json:"role"`
	Name    string    `json:"name,omitempty"`
	Digest  []byte    `json:"digest"` // of the secret
	Expires time.Time `json:"expires"`
}

const (
	tokenPrefix = "hf1-"
	secretBytes = 18
	// TokenTime is how long a token counts.
	TokenTime = time.Hour
)

// Invite completes a token with a new secret, and returns what the pool has to remember of it.
func (t *Token) Invite(now time.Time) (Invitation, error) {
	t.Secret = make([]byte, secretBytes)
	if _, err := rand.Read(t.Secret); err != nil {
		return Invitation{}, err
	}
	digest := sha256.Sum256(t.Secret)
	return Invitation{Role: t.Role, Name: t.Name, Digest: digest[:], Expires: now.Add(TokenTime)}, nil
}

// Is reports whether secret is that of the invitation.
func (i *Invitation) Is(secret []byte) bool {
	digest := sha256.Sum256(secret)
	return subtle.ConstantTimeCompare(digest[:], i.Digest) == 1
}

// String returns the line for people.
func (t *Token) String() string {
	text, err := json.Marshal(t)
	if err != nil {
		panic(err) // it has nothing that could fail
	}
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(text)
}

// ParseToken is the inverse of String; spaces and line breaks that copying brought in do not matter. Errors wrap ErrToken.
func ParseToken(text string) (*Token, error) {
	text = strings.Join(strings.Fields(text), "")
	body, known := strings.CutPrefix(text, tokenPrefix)
	if !known {
		return nil, fmt.Errorf("%w: it begins with %s, this text does not", ErrToken, tokenPrefix)
	}
	data, err := base64.RawURLEncoding.DecodeString(body)
	t := &Token{}
	if err == nil {
		err = json.Unmarshal(data, t)
	}
	if err != nil || len(t.Secret) != secretBytes {
		return nil, fmt.Errorf("%w: it is incomplete; copy the whole line", ErrToken)
	}
	return t, nil
}
