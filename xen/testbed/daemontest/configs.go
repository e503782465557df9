package daemontest

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"
)

// configs is the host's /etc/xen.
func (m *Member) configs() string { return filepath.Join(m.folder, "guest-configs") }

// WriteConfig gives the host a configuration file for a guest, and returns its path.
func (m *Member) WriteConfig(name, config string) string {
	m.t.Helper()
	path := filepath.Join(m.configs(), name+".cfg")
	require.NoError(m.t, os.MkdirAll(m.configs(), 0o700))
	require.NoError(m.t, os.WriteFile(path, []byte(config), 0o600))
	return path
}
