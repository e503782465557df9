package operate

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/convert"
	"holdfast/xen/convert/exporttest"
	"holdfast/xen/testbed/daemontest"
)

// agrees runs a command after its dry run, demands that both end with one exit code, and returns all that the command printed.
func agrees(t *testing.T, at *daemontest.Member, want int, args ...string) string {
	t.Helper()
	_, said, code := holdfast(t, at.Socket, append(args, "--dry-run")...)
	require.Equal(t, want, code, "the dry run: %s", said)
	out, said, code := holdfast(t, at.Socket, args...)
	require.Equal(t, want, code, said)
	return out + said
}

func awaitSilent(at *daemontest.Member, name string) {
	at.Await(func(s *v1.StatusResponse) bool {
		return s.Majority && slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name == name && m.State == v1.Member_SILENT })
	})
}

func TestNoSecondInstanceOfAGuestOnAnotherHost(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
		succeeds(t, g.A, "forget", "db", "--confirm", "db")
		g.B.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 0 })
		require.NoError(t, g.B.Host.Start("db"))
		for _, args := range [][]string{
			{"restore", "db", backup, "--confirm", "db"},
			{"import", saveXVA(t, exporttest.XVA(make([]byte, 512))...), "--name", "db"},
			{"protect", "db", "ha", "--boot", "--from", g.config},
		} {
			require.Contains(t, agrees(t, g.A, exitRefused, args...), "db is running on b")
		}
		require.Nil(t, g.A.Host.Guest("db"))
	})
}

func TestNewVMOnTheLastHost(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
		g.A.PowerOff()
		awaitSilent(g.B, "a")
		require.Contains(t, agrees(t, g.B, 0, "restore", "plain", backup, "--confirm", "plain", "--level", "none"), "plain runs on b")
		require.Contains(t, agrees(t, g.B, 0, "restore", "copy", backup, "--confirm", "copy"), "only one copy until a is back")

		require.NoError(t, g.B.Host.Start("web"))
		config := filepath.Join(t.TempDir(), "web.cfg")
		require.NoError(t, os.WriteFile(config, []byte("name = 'web'\nmemory = 1\n"), 0o600))
		require.Contains(t, agrees(t, g.B, exitRefused, "protect", "web", "restart", "--from", config), "--second a")

		g.A.PowerOn()
		g.B.Await(func(s *v1.StatusResponse) bool { return find(s, "copy").State == v1.VM_REDUNDANT })
	})
}

func TestNewVMAtTheRecoverySite(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s, backup := newTwoSites(t), filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		succeeds(t, s.A, "backup", "db", backup)
		restore := func(want int, name string, flags ...string) string {
			return agrees(t, s.C, want, append([]string{"restore", name, backup, "--confirm", name}, flags...)...)
		}
		restore(0, "trial", "--level", "none", "--bridge", "br1")
		require.Contains(t, succeeds(t, s.C, "config", "trial"), "bridge=br1")
		require.Contains(t, restore(exitUsage, "mirrored", "--bridge", "br1,br2"), "the number of NICs is 1")
		require.Regexp(t, "far from host c.*--second [ab]", restore(exitRefused, "mirrored"))
		require.Contains(t, restore(0, "mirrored", "--second", "b"), "mirrored is redundant")
		agrees(t, s.C, 0, "import", saveXVA(t, exporttest.XVA(make([]byte, 512))...), "--level", "none")

		s.A.PowerOff()
		s.B.PowerOff()
		require.Equal(t, "holdfast recovery start db", s.C.AwaitToDo("SITE_LOST", "db", "c").Command)
		succeeds(t, s.C, "declare-dead", "a", "--confirm", "a")
		restore(0, "rescued", "--level", "none")
		require.Contains(t, restore(exitRefused, "db"), `"holdfast stop db --no-wait" and "holdfast forget db --force"`)
		succeeds(t, s.C, "stop", "db", "--no-wait")
		s.C.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_OFF })
		succeeds(t, s.C, "forget", "db", "--force", "--confirm", "db")
		require.Contains(t, restore(0, "db", "--level", "none"), "db runs on c")
		require.Equal(t, blocks{"A": diskBlocks}, s.reads(s.C))
	})
}

func TestBackupsOfTwoVMsAreNotMixedUp(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
		succeeds(t, g.A, "restore", "mail", backup, "--confirm", "mail")
		before, err := os.ReadFile(backup)
		require.NoError(t, err)
		require.Contains(t, agrees(t, g.A, exitRefused, "backup", "mail", backup), `is a backup of "db"`)
		requireFile(t, backup, before)
		succeeds(t, g.A, "backup", "mail", backup, "--force")
		succeeds(t, g.A, "backup", "mail", backup)

		restore := []string{"restore", "db", backup, "--confirm", "db"}
		require.Contains(t, agrees(t, g.A, exitRefused, restore...), `add --backup-of "mail"`)
		require.Contains(t, isRefused(t, g.A, append(restore, "--backup-of", "web")...), "and not of web")
		require.Equal(t, afterBackup, g.holds(g.image))
		succeeds(t, g.A, append(restore, "--backup-of", "mail")...)
		g.serves(g.A, inBackup)
	})
}

func TestFileThatAppearsDuringABackupIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db.tar")
	file, err := createOutputFile(path, func(path string) error { return checkBackupOf(path, "db", nil, false) })
	require.NoError(t, err)
	defer file.discard()
	require.NoError(t, os.WriteFile(path, []byte("other"), 0o600))
	require.ErrorContains(t, file.commit(), "is not replaced")
	requireFile(t, path, []byte("other"))
}

func TestCompressedBackupIsRestored(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
		plain, err := os.ReadFile(backup)
		require.NoError(t, err)
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, _ = w.Write(plain)
		require.NoError(t, w.Close())
		require.NoError(t, os.WriteFile(backup, compressed.Bytes()[:compressed.Len()-4], 0o600))
		agrees(t, g.A, exitRefused, "restore", "db", backup, "--confirm", "db")
		require.Equal(t, afterBackup, g.holds(g.image))
		require.NoError(t, os.WriteFile(backup, compressed.Bytes(), 0o600))
		agrees(t, g.A, 0, "restore", "db", backup, "--confirm", "db")
		g.serves(g.A, inBackup)
	})
}

func TestHeadersBeforeAManifestAreLimited(t *testing.T) {
	longName := exporttest.Tar(t, exporttest.Member{Name: strings.Repeat("x", 500<<10)})
	extendedHeader := longName[:len(longName)-3*512]
	var r restoring
	require.ErrorContains(t, r.open(t.Context(), bytes.NewReader(bytes.Repeat(extendedHeader, 5))), "does not begin with a manifest")
}

func TestConfigurationCannotControlTheTerminal(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, backup := daemontest.Start(t), filepath.Join(t.TempDir(), "db.tar")
		xva := saveXVA(t, exporttest.XVA(make([]byte, 512))...)
		preview := succeeds(t, p.A, "import", xva, "--name", "db", "--set", "extra='' # \x1b[2K", "--dry-run")
		succeeds(t, p.A, "import", xva, "--name", "db", "--set", "extra='' # \x1b[2K")
		succeeds(t, p.A, "backup", "db", backup)
		for _, out := range []string{preview, succeeds(t, p.A, "config", "db"), succeeds(t, p.A, "restore", "copy", backup, "--dry-run")} {
			require.Contains(t, out, `# \u001b[2K`)
			require.NotContains(t, out, "\x1b")
		}
	})
}

func TestUnpluggedNICIsConnectedOnlyOnRequest(t *testing.T) {
	office := convert.NIC{Network: "Office", Bridge: "br0"}
	for bridges, want := range map[string][]convert.NIC{"br0": {office}, "br1 br0": {{Network: "DMZ", Bridge: "br1", Unplugged: true}, office}} {
		vm := convert.VM{Name: "db", MemoryMiB: 1, NICs: []convert.NIC{{Network: "DMZ", Unplugged: true}, {Network: "Office"}}}
		require.NoError(t, (&importFlags{bridges: strings.Fields(bridges)}).apply(&vm))
		require.Equal(t, want, vm.NICs)
		require.Contains(t, vm.Warnings[0], "NIC 0 was not connected")
	}
}

func TestBackupKeepsThatOfAnotherVMWithTheSameName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		other, g, path := createdGuest(t, "ha"), createdGuest(t, "ha"), filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, other.A, "backup", "db", path)
		earlier, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, isRefused(t, g.W, "backup", "db", path, "--dry-run"), "another VM named db")
		require.Contains(t, isRefused(t, g.W, "backup", "db", path), "another VM named db")
		requireFile(t, path, earlier)

		succeeds(t, g.W, "backup", "db", path, "--force")
		succeeds(t, g.W, "backup", "db", path)
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.EqualValues(t, 0o600, info.Mode())
	})
}
