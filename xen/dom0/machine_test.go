package dom0

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/toolstack"
)

// said is a part of what "xl info" prints.
const said = `host                   : a
release                : 6.1.0-28-amd64
nr_cpus                : 24
free_memory            : 2901
xen_version            : 4.17.5
xen_commandline        : placeholder dom0_mem=1024M,max:1024M ucode=scan
`

func TestDescribe(t *testing.T) {
	m := describe(toolstack.ParseInfo(said), "")
	require.Equal(t, "4.17.5", m.Xen)
	require.Equal(t, uint64(2901<<20), m.Free)
	require.Equal(t, uint32(24), m.CPUs)
	require.False(t, m.Balloons, "dom0_mem fixes dom0's memory")
}

// TestDeviceModelIsAskedOnce: it is asked again after an upgrade only.
func TestDeviceModelIsAskedOnce(t *testing.T) {
	folder := t.TempDir()
	install := func(version string) {
		fresh := filepath.Join(folder, "fresh")
		text := fmt.Sprintf("#!/bin/sh\necho >> %s/asked\necho QEMU emulator version %s \\(Debian\\)\n", folder, version)
		require.NoError(t, os.WriteFile(fresh, []byte(text), 0o755))
		require.NoError(t, os.Rename(fresh, filepath.Join(folder, "qemu")))
	}
	var m deviceModel
	for i, version := range []string{"7.2.11", "7.2.12"} {
		install(version)
		for range 3 {
			require.Equal(t, version, m.version(t.Context(), []string{filepath.Join(folder, "none"), filepath.Join(folder, "q*")}))
		}
		asked, err := os.ReadFile(filepath.Join(folder, "asked"))
		require.NoError(t, err)
		require.Len(t, asked, i+1)
	}
}

func TestBalloons(t *testing.T) {
	for _, c := range []struct {
		settings, commandline string
		want                  bool
	}{
		{"", "placeholder", true},
		{"", "placeholder dom0_mem=1G", false},
		{"", "xdom0_mem=1G", true},
		{"#autoballoon=\"off\"\n", "", true},
		{"autoballoon=\"off\"\n", "", false},
		{"autoballoon=0\n", "", false},
		{"autoballoon=\"auto\"\n", "dom0_mem=max:1G", false},
		{"autoballoon=\"on\"\n", "dom0_mem=1G", true},
	} {
		require.Equal(t, c.want, balloons(c.settings, c.commandline), c)
	}
}

func TestBoots(t *testing.T) {
	folder := t.TempDir()
	target := filepath.Join(t.TempDir(), "db.cfg")
	require.NoError(t, os.WriteFile(target, []byte("name = 'db'\n"), 0o600))
	require.NoError(t, os.Symlink(target, filepath.Join(folder, "10-db")))
	require.NoError(t, os.Symlink("nowhere", filepath.Join(folder, "20-gone")))
	file, err := boots(folder, "db")
	require.NoError(t, err)
	require.Equal(t, filepath.Join(folder, "10-db"), file)
	for _, where := range []string{folder, filepath.Join(folder, "none")} {
		file, err = boots(where, "mail")
		require.NoError(t, err)
		require.Empty(t, file)
	}
}
