package hostprep

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"
)

const passwordFile = "/etc/holdfast/setup-password"

// CheckPassword returns why a set-up password is not acceptable, or nil.
func CheckPassword(password string) error {
	switch {
	case utf8.RuneCountInString(password) < 10:
		return errors.New("the password needs at least 10 characters")
	case len(password) > 256:
		return errors.New("the password is longer than 256 bytes")
	case !utf8.ValidString(password) || strings.ContainsFunc(password, unicode.IsControl):
		return errors.New("the password has a character that cannot be typed in a browser, such as a tab or an arrow key")
	}
	return nil
}

// EnableSetup lets a browser with the password create or join a pool, from the next boot on.
func (s *System) EnableSetup(password string) {
	const memoryKiB, passes, threads = 19 << 10, 2, 1
	salt := make([]byte, 16)
	rand.Read(salt)
	key := argon2.IDKey([]byte(password), salt, passes, memoryKiB, threads, 32)
	encode := base64.RawStdEncoding.EncodeToString
	hash := fmt.Sprintf("$argon2id$v=%d$m=%d,t=%d,p=%d$%s$%s", argon2.Version, memoryKiB, passes, threads, encode(salt), encode(key))
	s.WritePrivate(passwordFile, hash)
	s.Do("systemctl", "enable", "holdfast-setup.service")
}
