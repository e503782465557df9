package operate

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/daemon/daemontest"
	"holdfast/xen/member"
)

// TestResticRecipe follows docs/backup.md, in real time. Only the paths differ.
func TestResticRecipe(t *testing.T) {
	if testing.Short() {
		t.Skip("restic takes seconds for each command")
	}
	t.Parallel()
	daemontest.Program(t, "restic")
	page, err := os.ReadFile("../../../docs/backup.md")
	require.NoError(t, err)
	folder := t.TempDir()
	here := strings.NewReplacer("/etc/holdfast", folder, "sftp:vault:/srv", folder, "/var/cache", folder+"/cache")
	quoted := func(pattern string) string {
		found := regexp.MustCompile(pattern).FindSubmatch(page)
		require.NotNil(t, found, "the page has no %s", pattern)
		return here.Replace(string(found[1]))
	}
	write := func(name, text string) string {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600))
		return filepath.Join(folder, name)
	}
	write("restic.password", "secret")
	environment := write("restic.env", quoted("(?s)```bash\n(export RESTIC_.*?)```"))
	shell := func(script string) string {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", ". "+environment+"; "+script)
		cmd.Dir = folder
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	shell("restic init")
	config, err := member.ReadConfig(write("holdfast.toml", quoted("(?s)```toml\n(\\[backups.vault\\].*?)```")))
	require.NoError(t, err)

	g := newDiskGuest(t, startWithDestinations(t, config.BackupDestinations()), "ha")
	g.serves(g.A, blocks{"A": diskBlocks})
	succeeds(t, g.W, "set", "db", "backup-to=vault", "backup-every=10s", "backup-keep=1")
	awaitBackup(g.W, "a")
	fetch := quoted(`\$ (restic dump .*)\n`)
	shell(strings.Replace(fetch, "dump", "dump --no-lock", 1)) // the host may be pruning
	require.Equal(t, blocks{"A": diskBlocks}, blocksIn(t, filepath.Join(folder, "db.tar")))

	g.writes(g.A, "B", 128)
	g.A.PowerOff()
	awaitBackup(g.W, "b")
	require.Eventually(t, func() bool {
		return strings.Count(shell("restic snapshots --no-lock --json"), `"short_id"`) == 1
	}, time.Minute, time.Second, "the earlier snapshot is forgotten")
	succeeds(t, g.W, "set", "db", "backup-every=24h", "backup-keep=7")
	g.A.PowerOn()
	g.serves(g.B, lastWritten)
	shell("until " + fetch + "; do sleep 1; done")

	g.writes(g.B, "X", diskBlocks)
	succeeds(t, g.W, "stop", "db")
	succeeds(t, g.B, "restore", "db", filepath.Join(folder, "db.tar"), "--confirm", "db")
	g.serves(g.B, lastWritten)
}
