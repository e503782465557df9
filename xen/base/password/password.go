// Package password hashes passwords with argon2id (RFC 9106), and stores them as PHC strings.
//
// It accepts only its own parameters, so every hash costs the same: 19 MiB, and some tens of milliseconds of one CPU. It has no state,
// and its callers limit how many hashes run at once.
//
// A password is hashed in Unicode's normalization form C, and without a leading byte order mark. Keyboards and editors differ in both,
// and nobody can see the difference.
package password

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"
	"golang.org/x/text/unicode/norm"
)

// The length of a new password, in characters.
const (
	minLength = 10
	maxLength = 256
)

const (
	memoryKiB = 19 << 10
	passes    = 2
	lanes     = 1
	saltBytes = 16
	keyBytes  = 32
)

var (
	prefix   = fmt.Sprintf("$argon2id$v=%d$m=%d,t=%d,p=%d$", argon2.Version, memoryKiB, passes, lanes)
	encoding = base64.RawStdEncoding

	errHash = fmt.Errorf("the hash must begin with %s, and have a salt of %d and a key of %d bytes", prefix, saltBytes, keyBytes)
	errRule = fmt.Errorf("a password needs %d to %d characters, and no control characters", minLength, maxLength)
)

const byteOrderMark = "\uFEFF"

func normalize(password string) string {
	return norm.NFC.String(strings.TrimLeft(password, byteOrderMark))
}

// Check returns why a text cannot be a new password, or nil. A browser could not send control characters or invalid UTF-8.
func Check(password string) error {
	password = normalize(password)
	length := utf8.RuneCountInString(password)
	if length < minLength || length > maxLength || !utf8.ValidString(password) || strings.ContainsFunc(password, unicode.IsControl) {
		return errRule
	}
	return nil
}

// Hash returns the PHC string of a password, with a random salt.
func Hash(password string) string {
	salt := make([]byte, saltBytes)
	rand.Read(salt)
	return encode(salt, derive(normalize(password), salt))
}

// CheckHash returns an error unless Hash could have returned a text.
func CheckHash(hash string) error {
	_, _, err := decode(hash)
	return err
}

// Matches reports whether a hash is that of a password. A wrong one costs two to five hashes, depending only on the password. So it
// takes just as long if the hash is empty or invalid, and its time does not tell whether a user exists.
func Matches(hash, password string) bool {
	salt, key, err := decode(hash)
	return slices.ContainsFunc(storedForms(password), func(form string) bool {
		derived := derive(form, salt)
		return err == nil && subtle.ConstantTimeCompare(derived, key) == 1
	})
}

func derive(password string, salt []byte) []byte {
	return argon2.IDKey([]byte(password), salt, passes, memoryKiB, lanes, keyBytes)
}

func encode(salt, key []byte) string {
	return prefix + encoding.EncodeToString(salt) + "$" + encoding.EncodeToString(key)
}

func decode(hash string) (salt, key []byte, err error) {
	saltText, keyText, _ := strings.Cut(strings.TrimPrefix(hash, prefix), "$")
	// Encoding the parts again finds every malformed text.
	salt, _ = encoding.DecodeString(saltText)
	key, _ = encoding.DecodeString(keyText)
	if len(salt) != saltBytes || len(key) != keyBytes || encode(salt, key) != hash {
		return nil, nil, errHash
	}
	return salt, key, nil
}
