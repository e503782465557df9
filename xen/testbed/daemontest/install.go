package daemontest

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"holdfast/xen/member"
)

// Install gives a stopped member the files of a real machine, with these addresses. From then on each Start reads its addresses and
// peers from the configuration file, as holdfastd does.
func (m *Member) Install(network member.Network) (config, state string) {
	m.t.Helper()
	m.configFile, state = filepath.Join(m.folder, "holdfast.toml"), filepath.Join(m.folder, "identity")
	require.NoError(m.t, (&member.Config{Network: network}).Write(m.configFile))
	require.NoError(m.t, os.RemoveAll(state)) // a clone has that of its original
	require.NoError(m.t, m.identity.Write(state))
	return m.configFile, state
}

// readConfigFile takes the addresses from the file of Install, if there is one, and returns its peers.
func (m *Member) readConfigFile() member.Peers {
	if m.configFile == "" {
		return nil
	}
	c, err := member.ReadConfig(m.configFile)
	require.NoError(m.t, err)
	m.addresses = c.Network.Addresses()
	return c.PeerAddresses()
}
