package pkg

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
)

// TestUnits has systemd look at the units, with the programs that they start in place.
func TestUnits(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("no systemd-analyze here")
	}
	root := t.TempDir()
	put := func(path string, content []byte, mode os.FileMode) {
		path = filepath.Join(root, path)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, content, mode))
	}
	for _, program := range []string{"bin/sh", "bin/true", "usr/bin/holdfast", "usr/sbin/holdfastd"} {
		put(program, nil, 0o755)
	}
	units, err := filepath.Glob("*.service")
	require.NoError(t, err)
	require.Len(t, units, 4)
	for _, unit := range units {
		text, err := os.ReadFile(unit)
		require.NoError(t, err)
		put("usr/lib/systemd/system/"+unit, text, 0o644)
	}
	for _, unit := range units {
		said, err := exec.Command("systemd-analyze", "--root="+root, "--recursive-errors=no", "--man=no", "verify", filepath.Join(root, "usr/lib/systemd/system", unit)).CombinedOutput()
		require.NoError(t, err, "%s", said)
		require.Empty(t, string(said), unit)
	}
}

// TestWitnessUnit has systemd check the witness's unit, and rate what it leaves exposed. A unit without restrictions gets 9.6 of 10.
func TestWitnessUnit(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("no systemd-analyze here")
	}
	text, err := os.ReadFile("witness/holdfastd.service")
	require.NoError(t, err)
	require.Contains(t, string(text), "\nUser=holdfast-witness\nGroup=holdfast-witness\n")
	c := newComputer(t, true)
	c.stub("usr/sbin/holdfastd", "")
	unit := filepath.Join(c.root, "usr/lib/systemd/system/holdfastd.service")
	require.NoError(t, os.MkdirAll(filepath.Dir(unit), 0o755))
	require.NoError(t, os.WriteFile(unit, text, 0o644))
	said, err := exec.Command("systemd-analyze", "--root="+c.root, "--recursive-errors=no", "--man=no", "verify", unit).CombinedOutput()
	require.NoError(t, err, "%s", said)
	require.Empty(t, string(said))
	said, err = exec.Command("systemd-analyze", "security", "--offline=yes", "--threshold=20", unit).CombinedOutput()
	require.NoError(t, err, "%s", said)
}

// TestHelperSockets has systemd check the socket of each package, to which only its daemon may connect.
func TestHelperSockets(t *testing.T) {
	for file, owner := range map[string]string{"holdfast-helper.socket": "", "witness/holdfast-helper.socket": "SocketUser=holdfast-witness\n"} {
		socket, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Contains(t, string(socket), "ListenStream="+api.HelperSocket+"\nAccept=yes\nSocketMode=0600\n"+owner+"RemoveOnStop")
		if _, err := exec.LookPath("systemd-analyze"); err != nil {
			continue
		}
		service, err := os.ReadFile("holdfast-helper@.service")
		require.NoError(t, err)
		c := newComputer(t, true)
		folder := filepath.Join(c.root, "usr/lib/systemd/system")
		require.NoError(t, os.MkdirAll(folder, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(folder, "holdfast-helper@.service"), service, 0o644))
		unit := filepath.Join(folder, "holdfast-helper.socket")
		require.NoError(t, os.WriteFile(unit, socket, 0o644))
		said, err := exec.Command("systemd-analyze", "--root="+c.root, "--recursive-errors=no", "--man=no", "verify", unit).CombinedOutput()
		require.NoError(t, err, "%s", said)
		require.Empty(t, string(said))
	}
}
