package operate

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/s3server"
)

// incrementalSite is a folder for backups, and the saved key.
type incrementalSite struct {
	t                 *testing.T
	root, folder, key string
}

func newIncrementalSite(t *testing.T) *incrementalSite {
	s := &incrementalSite{t: t, root: t.TempDir(), key: filepath.Join(t.TempDir(), "plant.key")}
	s.folder = acceptedFolder(t, s.root)
	return s
}

// withoutPool runs a command that asks no daemon.
func withoutPool(t *testing.T, command func(Terminal) *cobra.Command, args ...string) {
	cmd := command(Terminal{In: strings.NewReader(""), Out: t.Output(), Err: t.Output()})
	cmd.SetArgs(args)
	require.NoError(t, cmd.ExecuteContext(t.Context()))
}

// startPool returns a pool with the destination nas.
func (s *incrementalSite) startPool() *daemontest.Pool {
	p := daemontest.Start(s.t)
	allowRoot(s.root, p.A, p.B)
	s.addTo(p, "nas")
	return p
}

// addTo gives a pool the key and the destination. The first call creates the key.
func (s *incrementalSite) addTo(p *daemontest.Pool, name string) {
	if _, err := os.Stat(s.key); err != nil {
		withoutPool(s.t, backupKeyCommand, "create", s.key)
	}
	succeeds(s.t, p.W, "backup-key", "add", s.key)
	require.Contains(s.t, succeeds(s.t, p.W, "destination", "add", name, s.folder), "It gets incremental backups")
}

// exported returns the disk of a backup, read without a pool.
func (s *incrementalSite) exported(name string) blocks {
	path := filepath.Join(s.t.TempDir(), "db.tar")
	withoutPool(s.t, exportBackupCommand, s.folder, name, path, "--key", s.key)
	return blocksIn(s.t, path)
}

func (s *incrementalSite) objects() []string {
	paths, err := filepath.Glob(filepath.Join(s.folder, "holdfast/pieces/*/*/*/*"))
	require.NoError(s.t, err)
	return paths
}

func TestIncrementalSchedule(t *testing.T) { daemontest.Virtual(t, testIncrementalSchedule) }

func testIncrementalSchedule(t *testing.T) {
	site := newIncrementalSite(t)
	g := newDiskGuest(t, site.startPool(), "ha")
	newest := func() blocks { return site.exported(onlyDestination(t, g.W).Backups[0].Name) }
	g.serves(g.A, blocks{"A": diskBlocks})
	succeeds(t, g.W, "backup", "db", "--to", "nas")
	manual := onlyDestination(t, g.W).Backups[0]
	require.True(t, manual.Incremental)
	require.Empty(t, g.W.Status().ToDo)

	succeeds(t, g.W, "set", "db", "backup-to=nas", "backup-every=20s", "backup-keep=1")
	awaitBackup(g.W, "a")
	g.writes(g.A, "B", 128)
	awaitBackup(g.W, "a")
	require.Equal(t, lastWritten, newest())

	g.writes(g.A, "C", 128)
	g.A.PowerOff()
	awaitBackup(g.W, "b")
	require.Equal(t, blocks{"C": 128, "A": diskBlocks - 128}, newest())
	g.A.PowerOn()
	awaitBackup(g.W, "b")
	const pieces, pages = 2, 2 // A, and the patch with C
	require.Eventually(t, func() bool { return len(site.objects()) == pieces+pages }, time.Minute, time.Second)
	require.Equal(t, blocks{"A": diskBlocks}, site.exported(manual.Name))

	succeeds(t, g.W, "set", "db", "backup-to=off")
	g.serves(g.B, blocks{"C": 128, "A": diskBlocks - 128})
	succeeds(t, g.W, "restore", "db", manual.Name, "--from", "nas", "--confirm", "db")
	g.serves(g.B, blocks{"A": diskBlocks})
	succeeds(t, g.W, "backup", "db", "--to", "nas")
	require.Equal(t, blocks{"A": diskBlocks}, newest())
}

func TestNewPoolRestoresWithTheRecoveryKey(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		site := newIncrementalSite(t)
		g := newDiskGuest(t, site.startPool(), "ha")
		g.writes(g.A, "B", 128)
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		secret, err := os.ReadFile(site.key)
		require.NoError(t, err)
		for _, command := range []string{"events", "operations", "backups", "status"} {
			assert.NotContains(t, succeeds(t, g.W, command, "--json"), strings.TrimSpace(string(secret[len(secret)-30:])))
		}
		for _, m := range []*daemontest.Member{g.A, g.B, g.W} {
			m.PowerOff()
		}

		p := daemontest.Start(t)
		allowRoot(site.root, p.A, p.B)
		require.Contains(t, agrees(t, p.W, exitRefused, "destination", "add", "nas", site.folder, "--format", "incremental"), "no recovery key")
		require.Contains(t, succeeds(t, p.W, "destination", "add", "nas", site.folder), "unencrypted tar files")
		name := onlyDestination(t, p.W).Backups[0].Name
		require.Contains(t, agrees(t, p.W, exitRefused, "restore", "db", name, "--from", "nas"), "needs another recovery key")
		succeeds(t, p.W, "backup-key", "add", site.key)
		succeeds(t, p.A, "restore", "db", name, "--from", "nas", "--confirm", "db")
		require.Equal(t, lastWritten, (&diskGuest{Pool: p, t: t}).reads(p.A))
	})
}

func TestTarDestinationBecomesIncremental(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		site := newIncrementalSite(t)
		g := newDiskGuest(t, site.startPool(), "ha")
		succeeds(t, g.W, "destination", "add", "nas", site.folder, "--format", "tar")
		require.Contains(t, succeeds(t, g.W, "destination", "add", "nas", site.folder), "tar files", "it keeps its format")
		require.Contains(t, succeeds(t, g.W, "backups"), "add it again with --format incremental")
		succeeds(t, g.W, "set", "db", "backup-to=nas", "backup-every=20s", "backup-keep=3")
		awaitBackup(g.W, "a")
		succeeds(t, g.W, "destination", "add", "nas", site.folder, "--format", "incremental")
		awaitBackup(g.W, "a")
		require.NotEmpty(t, filesIn(t, site.folder, "*.tar"))
		require.Eventually(t, func() bool { return len(filesIn(t, site.folder, "*.tar")) == 0 }, 2*time.Minute, time.Second)
		require.GreaterOrEqual(t, len(onlyDestination(t, g.W).Backups), 3)
	})
}

func TestMissingPieceIsReportedAndStoredAgain(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		site := newIncrementalSite(t)
		g := newDiskGuest(t, site.startPool(), "ha")
		g.writes(g.A, "B", 128)
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		first := onlyDestination(t, g.W).Backups[0].Name
		before := site.objects()
		g.writes(g.A, "C", 128)
		for _, path := range before {
			require.NoError(t, os.Rename(path, path+".aside"))
		}
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		require.Contains(t, g.W.AwaitToDo("BACKUP_DAMAGED", "db", "").Text, "missing or damaged in "+first+".")
		awaitEvent(t, g.A, "Backups of db in nas cannot be restored")
		require.Equal(t, blocks{"C": 128, "A": diskBlocks - 128}, site.exported(onlyDestination(t, g.W).Backups[0].Name))

		for _, path := range before {
			require.NoError(t, os.Rename(path+".aside", path))
		}
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		g.W.Await(func(s *v1.StatusResponse) bool { return len(s.ToDo) == 0 })
	})
}

func TestIncrementalBackupListsLostSectors(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, site := newRottingGuest(t), newIncrementalSite(t)
		allowRoot(site.root, g.A, g.B)
		awaitDB(g.A, v1.VM_REDUNDANT)
		site.addTo(g.Pool, "vault")
		g.rot(g.A, "xvda", 3)
		g.loseBlock()
		for range 2 { // the second one finds no change
			require.Contains(t, succeeds(t, g.W, "backup", "db", "--to", "vault"), lostSectors)
		}
		awaitEvent(t, g.A, "The backup of db has zeros in "+lostSectors)
		name := regexp.MustCompile(`db-\S+-2-manual`).FindString(succeeds(t, g.W, "backups"))
		require.Contains(t, succeeds(t, g.A, "restore", "copy", name, "--from", "vault", "--confirm", "copy"), lostSectors)
		requireVMHas(t, g.A, "copy", wantedDisks(true))
	})
}

func TestDeletedBackupIsNoLongerVerified(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder := t.TempDir()
		g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: folder}}), "ha")
		succeeds(t, g.W, "set", "db", "backup-to=nas")
		require.True(t, awaitBackup(g.W, "a").Verified)
		require.NoError(t, os.Truncate(filepath.Join(folder, filesIn(t, folder, "*.tar")[0]), 0))
		restart(g.A) // which looks at once, instead of in ten minutes
		require.Contains(t, g.W.AwaitToDo("BACKUP_DAMAGED", "db", "").Text, "the last scheduled backup is missing")
		require.False(t, find(g.W.Status(), "db").Backups.Last.Verified)
		succeeds(t, g.W, "set", "db", "backup-to=off")
		require.Empty(t, find(g.W.Status(), "db").Backups.Damage)
	})
}

func TestIncrementalBackupLeavesAFullDestinationAsItWas(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		site := newIncrementalSite(t)
		if err := unix.Mount("none", site.folder, "tmpfs", 0, "size=16k"); err != nil { // for a piece, a page, an index, and one more
			t.Skipf("only root can mount a file system: %v", err)
		}
		t.Cleanup(func() { require.NoError(t, unix.Unmount(site.folder, unix.MNT_DETACH)) })
		g := newDiskGuest(t, site.startPool(), "ha")
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		before := site.objects()
		g.writes(g.A, "B", 128)
		out, problem, _ := holdfast(t, g.W.Socket, "backup", "db", "--to", "nas")
		require.Contains(t, out+problem, "no space left on device")
		require.Equal(t, before, site.objects())
		require.Equal(t, blocks{"A": diskBlocks}, site.exported(onlyDestination(t, g.W).Backups[0].Name))
	})
}

func TestBackupsReachABucket(t *testing.T) {
	server, site := s3server.Start(t), newIncrementalSite(t)
	lockDays := new(uint32(1))
	addBucket := func(p *daemontest.Pool, bucket, secret string) *v1.DoResponse {
		asked := &v1.SetDestination{Name: "nas", Folder: server.URL + bucket, User: s3server.AccessKey, Password: secret, LockDays: lockDays}
		answer, err := daemontest.Client(p.W.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_SetDestination{SetDestination: asked}}))
		require.NoError(t, err)
		assert.NotContains(t, answer.Msg.String(), secret)
		return answer.Msg
	}
	first := site.startPool()
	require.Contains(t, addBucket(first, "/locked", s3server.Secret).Text, "buckets are not allowed")
	allowRoot(api.SharesFolder, first.A, first.B)
	require.Contains(t, addBucket(first, "/locked", "a guess").Text, "signature")
	require.Contains(t, addBucket(first, "/plain", s3server.Secret).Text, "does not have Object Lock")
	require.Equal(t, v1.DoResponse_DONE, addBucket(first, "/locked", s3server.Secret).State)
	lockDays = nil
	require.Equal(t, v1.DoResponse_DONE, addBucket(first, "/locked", s3server.Secret).State)
	require.Contains(t, succeeds(t, first.W, "backups"), "locks each for 1 days")
	g := newDiskGuest(t, first, "ha")
	g.writes(g.A, "B", 128)
	succeeds(t, g.W, "backup", "db", "--to", "nas", "--when-ready")
	assert.NotContains(t, succeeds(t, g.W, "backups", "--json"), s3server.Secret)
	for _, m := range []*daemontest.Member{g.A, g.B, g.W} {
		m.PowerOff()
	}

	p := site.startPool()
	allowRoot(api.SharesFolder, p.A, p.B)
	require.Equal(t, v1.DoResponse_DONE, addBucket(p, "/locked", s3server.Secret).State)
	succeeds(t, p.A, "restore", "db", onlyDestination(t, p.W).Backups[0].Name, "--from", "nas", "--confirm", "db")
	require.Equal(t, lastWritten, (&diskGuest{Pool: p, t: t}).reads(p.A))
}
