package operate

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/archive"
	"holdfast/xen/testbed/daemontest"
)

func TestBackupBecomesANewVM(t *testing.T) { daemontest.Virtual(t, testBackupBecomesANewVM) }

func testBackupBecomesANewVM(t *testing.T) {
	g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
	reads := func(name string) blocks {
		c, err := daemontest.DialDisk(g.B.Disk(name))
		require.NoError(t, err)
		defer c.Close()
		data := make([]byte, diskBlocks*blockBytes)
		require.NoError(t, c.Read(0, data))
		return countBlocks(data)
	}
	_, _, code := holdfast(t, g.B.Socket, "restore", "copy", backup)
	require.Equal(t, exitUsage, code, "it needs a confirmation")
	require.Contains(t, succeeds(t, g.B, "restore", "copy", backup, "--confirm", "copy", "--level", "restart"), "copy is redundant at level restart")
	require.Equal(t, inBackup, reads("copy"))

	succeeds(t, g.A, "forget", "db", "--confirm", "db")
	require.Contains(t, succeeds(t, g.B, "restore", "db", backup, "--confirm", "db"), "db is redundant at level ha")
	require.Equal(t, inBackup, reads("db"))

	require.NoError(t, os.Truncate(backup, 1<<20))
	require.Contains(t, isRefused(t, g.B, "restore", "third", backup, "--confirm", "third"), "truncated")
	require.Len(t, g.B.Status().Vms, 2)
}

func TestNewVMGetsAnEmptyDrive(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		disc, backup := saveDisc(t, "install.iso"), t.TempDir()+"/db.tar"
		g := createdGuest(t, "ha", "--iso", disc)
		succeeds(t, g.A, "backup", "db", backup)
		_, stderr, code := holdfast(t, g.A.Socket, "restore", "copy", backup, "--level", "none", "--confirm", "copy")
		require.Zero(t, code, stderr)
		require.Contains(t, stderr, disc)
		require.Contains(t, succeeds(t, g.A, "disc", "copy", disc), "has the disc")
	})
}

func TestBackupsConfigurationIsShownBeforeItRuns(t *testing.T) {
	var out strings.Builder
	r := restoring{name: "copy", backup: &archive.Reader{Manifest: archive.Manifest{VM: "db", Config: "bootloader = '/opt/other' #\r\x1b[2K\n"}}}
	r.Terminal = Terminal{In: strings.NewReader("no\n"), Out: &out, Watched: true}.escaping()
	r.confirmed = "copy"
	err := r.create(t.Context())
	require.ErrorContains(t, err, "as root: bootloader\n")
	require.ErrorContains(t, err, "add --trust-config")
	require.NotRegexp(t, "[\r\x1b]", err.Error())

	r.confirmed, r.trustConfig = "", true
	require.ErrorContains(t, r.create(t.Context()), "nothing was changed")
	require.Contains(t, out.String(), "bootloader = '/opt/other'")
	require.NotRegexp(t, "[\r\x1b]", out.String())
}
