package operate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// editedConfig saves the configuration of db with one text replaced by another.
func editedConfig(t *testing.T, at *daemontest.Member, old, replacement string) string {
	config := succeeds(t, at, "config", "db")
	require.Contains(t, config, old)
	path := filepath.Join(t.TempDir(), "db.cfg")
	require.NoError(t, os.WriteFile(path, []byte(strings.Replace(config, old, replacement, 1)), 0o600))
	return path
}

func TestChangeGetsTheChecksOfACreation(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha", "--iso", saveDisc(t, "install.iso"))
		require.Contains(t, agrees(t, g.W, exitRefused, "config", "db", "memory=4M"), "at least 64 MiB")
		uefi := editedConfig(t, g.A, "vnc = 0", "vnc = 0; bios = 'ovmf'")
		require.Contains(t, agrees(t, g.W, exitRefused, "config", "db", "--from", uefi), "UEFI needs at least 256 MiB")

		missingDisc := editedConfig(t, g.A, "install.iso", "missing.iso")
		require.Contains(t, succeeds(t, g.W, "config", "db", "--from", missingDisc, "--dry-run"), "b cannot use the disc")

		g.A.Host.Change(func(m *hypervisor.Machine) { m.CPUs = 16 })
		g.B.Host.Change(func(m *hypervisor.Machine) { m.CPUs = 8 })
		create := []string{"create", "web", "--disk", "2M", "--memory", "64M", "--dry-run", "--vcpus"}
		for vcpus, want := range map[string]string{"9": "have CPUs: b has 8.", "17": "have CPUs: a has 16 and b has 8."} {
			require.Contains(t, succeeds(t, g.A, "config", "db", "vcpus="+vcpus, "--dry-run"), want)
			require.Contains(t, succeeds(t, g.A, append(create, vcpus)...), want)
		}
		require.NotContains(t, succeeds(t, g.A, "config", "db", "vcpus=8", "--dry-run"), "have CPUs")
		require.NotContains(t, succeeds(t, g.A, append(create, "8")...), "have CPUs")
	})
}

func TestSmallGuestKeepsItsMemory(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, config := daemontest.Start(t), filepath.Join(t.TempDir(), "db.cfg")
		require.NoError(t, os.WriteFile(config, []byte("name = 'db'; type = 'hvm'; memory = 8\n"), 0o600))
		succeeds(t, p.A, "protect", "db", "ha", "--from", config, "--boot", "--when-ready")
		require.Contains(t, isRefused(t, p.A, "config", "db", "memory=4M"), "at least 64 MiB")
		succeeds(t, p.A, "config", "db", "vcpus=2")
		require.NotContains(t, succeeds(t, p.A, "config", "db", "memory=16M", "--restart"), "PREVIOUS")
	})
}
