package member

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"holdfast/xen/base/password"
)

// CheckPassword returns why a text cannot be the set-up password of a machine, or nil.
func CheckPassword(text string) error { return password.Check(text) }

// HashPassword returns the form in which a machine stores its set-up password: an argon2id PHC string with a random salt.
func HashPassword(text string) string { return password.Hash(text) }

// SetupPasswordPath returns where that hash is, given the machine's configuration file.
func SetupPasswordPath(configFile string) string {
	return filepath.Join(filepath.Dir(configFile), "setup-password")
}

// ReadSetupPassword returns that hash. The error is fs.ErrNotExist if the machine has none.
func ReadSetupPassword(configFile string) (hash string, err error) {
	path := SetupPasswordPath(configFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	hash = strings.TrimSpace(string(text))
	if err := password.CheckHash(hash); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return hash, nil
}
