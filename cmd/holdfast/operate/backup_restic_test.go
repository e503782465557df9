package operate

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// resticRecipe sets up a repository as docs/backup.md says. Only the paths differ. shell runs a script in folder, with restic's
// environment, and fetch is the manual's command for the newest backup.
func resticRecipe(t *testing.T, folder string) (p *daemontest.Pool, shell func(script string) string, fetch string) {
	if testing.Short() {
		t.Skip("restic takes seconds for each command")
	}
	t.Parallel()
	daemontest.Program(t, "restic")
	page, err := os.ReadFile("../../../docs/backup.md")
	require.NoError(t, err)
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
	shell = func(script string) string {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", ". "+environment+"; "+script)
		cmd.Dir = folder
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	shell("restic init")
	config, err := member.ReadConfig(write("holdfast.toml", quoted("(?s)```toml\n(\\[backups.vault\\].*?)```")))
	require.NoError(t, err)
	return startWithDestinations(t, config.BackupDestinations()), shell, quoted(`\$ (restic dump .*)\n`)
}

func TestResticDeduplicates(t *testing.T) {
	const size = 96 << 20
	p, shell, _ := resticRecipe(t, t.TempDir())
	p.A.ProtectDisk("db", "none", size)
	p.A.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_UNPROTECTED })
	disk, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	data := make([]byte, 1<<20)
	for at := 0; at < size; at += len(data) {
		_, _ = rand.Read(data)
		require.NoError(t, disk.Write(int64(at), data))
	}
	require.NoError(t, disk.Close())

	repositoryAfter := func(setting string) (bytes float64) {
		succeeds(t, p.W, "set", "db", setting)
		awaitBackup(p.W, "a")
		_, err := fmt.Sscan(shell("du -sb --exclude locks restic"), &bytes)
		require.NoError(t, err)
		return bytes
	}
	first := repositoryAfter("backup-to=vault")
	added := repositoryAfter("backup-every=10s") - first
	t.Logf("the second backup added %.2f MiB, or %.2f %%", added/(1<<20), 100*added/size)
	require.Greater(t, first, float64(size))
	require.Less(t, added, 0.02*size)
	succeeds(t, p.W, "set", "db", "backup-to=off")
	awaitNoBackupOperation(t, p.A)
}

func TestResticRecipe(t *testing.T) {
	folder := t.TempDir()
	p, shell, fetch := resticRecipe(t, folder)
	g := newDiskGuest(t, p, "ha")
	g.serves(g.A, blocks{"A": diskBlocks})
	succeeds(t, g.W, "set", "db", "backup-to=vault", "backup-every=10s", "backup-keep=1")
	require.True(t, awaitBackup(g.W, "a").Verified)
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
