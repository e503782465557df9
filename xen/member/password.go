package member

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"holdfast/xen/base/password"
)

// SetupPasswordPath returns where the hash of a machine's set-up password is, given the machine's configuration file.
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
