package member

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChangeAddressesKeepsTheRest(t *testing.T) {
	const before = `patience = 2 # emulated
[network]
management = '10.0.0.11'  # eth0
# a1 = "10.9.9.9"

[metrics]
listen = "10.0.0.11:9472"
`
	const after = `patience = 2 # emulated
[network]
management = "10.2.0.11"  # eth0
a1 = "10.3.1.1"
# a1 = "10.9.9.9"

[metrics]
listen = "10.2.0.11:9472"

[peers]
"b" = "10.2.0.12"
"w.example" = "[fd00::3]:9480"
`
	path := filepath.Join(t.TempDir(), "holdfast.toml")
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(text)
	}
	require.NoError(t, os.WriteFile(path, []byte(before), 0o644))
	to := Config{Network: Network{Management: "10.2.0.11", A1: "10.3.1.1", Port: Port}, Peers: &Peers{"b": "10.2.0.12", "w.example": "[fd00::3]:9480"}}
	for _, wantChange := range []bool{true, false} {
		changed, err := ChangeAddresses(path, to)
		require.NoError(t, err)
		require.Equal(t, wantChange, changed)
		require.Equal(t, after, read(path))
		require.Equal(t, before, read(PreviousConfig(path)))
	}

	to.Peers = &Peers{"b": "b.example.org"}
	_, err := ChangeAddresses(path, to)
	require.ErrorContains(t, err, "peers.b is")
	require.Equal(t, after, read(path))

	to.Peers = &Peers{}
	_, err = ChangeAddresses(path, to)
	require.NoError(t, err)
	require.NotContains(t, read(path), "peers", "a release that does not know the table can read the file again")
}

func TestChangeAddressesWithDottedKeys(t *testing.T) {
	path := filepath.Join(t.TempDir(), "holdfast.toml")
	require.NoError(t, os.WriteFile(path, []byte("network.management = '10.0.0.11'\r\ndisks.folder = '/srv'\r\n"), 0o644))
	_, err := ChangeAddresses(path, Config{Network: Network{Management: "10.2.0.11", Port: Port}, Peers: &Peers{"b": "10.2.0.12"}})
	require.NoError(t, err)
	got, err := ReadConfig(path)
	require.NoError(t, err)
	require.Equal(t, Config{Network: Network{Management: "10.2.0.11", Port: Port}, Disks: Disks{Folder: "/srv"}, Peers: &Peers{"b": "10.2.0.12"}}, got)
}

func TestChangeAddressesKeepsModeAndOwner(t *testing.T) {
	for name, text := range map[string]string{
		"edited":    "[network]\nmanagement = '10.0.0.11'\n",
		"rewritten": "network.management = '10.0.0.11'\n",
	} {
		path := filepath.Join(t.TempDir(), "holdfast.toml")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		require.NoError(t, os.WriteFile(PreviousConfig(path), nil, 0o644))
		require.NoError(t, os.Chmod(path, 0o640))
		user, group := os.Geteuid(), os.Getegid()
		if user == 0 {
			user, group = 4711, 4712
		}
		require.NoError(t, os.Chown(path, user, group))

		config, err := ReadConfig(path)
		require.NoError(t, err)
		config.Network.Management = "10.2.0.11"
		changed, err := ChangeAddresses(path, config)
		require.NoError(t, err)
		require.True(t, changed)
		for _, file := range []string{path, PreviousConfig(path)} {
			info, err := os.Stat(file)
			require.NoError(t, err)
			owner := info.Sys().(*syscall.Stat_t)
			require.Equal(t, os.FileMode(0o640), info.Mode(), "%s: %s", name, file)
			require.Equal(t, []int{user, group}, []int{int(owner.Uid), int(owner.Gid)}, "%s: %s", name, file)
		}
	}
}
