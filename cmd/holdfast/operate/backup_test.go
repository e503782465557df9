package operate

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/archive"
	"holdfast/xen/testbed/daemontest"
)

// unpack verifies a backup, and returns its disks.
func unpack(t *testing.T, from io.Reader) (archive.Manifest, [][]byte) {
	t.Helper()
	backup, err := archive.NewReader(from)
	require.NoError(t, err)
	var disks [][]byte
	for _, d := range backup.Manifest.Disks {
		disks = append(disks, make([]byte, d.Size))
	}
	require.NoError(t, backup.Extract(func(disk int, b []byte, offset int64) error {
		copy(disks[disk][offset:], b)
		return nil
	}))
	return backup.Manifest, disks
}

// backgroundBackup is a backup command whose standard output is a pipe that nobody reads yet.
type backgroundBackup struct {
	data   bytes.Buffer
	begun  chan struct{}
	resume chan struct{}
	ended  chan struct{}
	cancel context.CancelFunc
	stderr string
	code   int
}

func startBackup(t *testing.T, at *daemontest.Member, args ...string) *backgroundBackup {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	b := &backgroundBackup{begun: make(chan struct{}), resume: make(chan struct{}), ended: make(chan struct{}), cancel: cancel}
	go func() {
		defer close(b.ended)
		b.stderr, b.code = run(ctx, b, at.Socket, append([]string{"backup", "db"}, args...)...)
	}()
	return b
}

func (b *backgroundBackup) Write(data []byte) (int, error) {
	if b.data.Len() == 0 {
		close(b.begun)
		<-b.resume
	}
	return b.data.Write(data)
}

func (b *backgroundBackup) finish() (stderr string, code int) {
	close(b.resume)
	<-b.ended
	b.cancel()
	return b.stderr, b.code
}

// twoDisks are larger than all buffers between a disk and a stalled pipe.
var twoDisks = map[string]int{"db": 9<<20 + 512, "db/xvdb": 1 << 20}

// twoDiskGuest returns a pool with a redundant guest db, whose disks are full of the letter A.
func twoDiskGuest(t *testing.T, level string) *daemontest.Pool {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", level, int64(twoDisks["db"]), int64(twoDisks["db/xvdb"]))
	p.A.Await(func(s *v1.StatusResponse) bool {
		return find(s, "db").State == v1.VM_REDUNDANT || find(s, "db").State == v1.VM_UNPROTECTED
	})
	overwrite(t, p.A, "A")
	return p
}

func overwrite(t *testing.T, on *daemontest.Member, letter string) {
	for name, size := range twoDisks {
		c, err := daemontest.DialDisk(on.Disk(name))
		require.NoError(t, err)
		for at := 0; at < size; at += 1 << 20 {
			require.NoError(t, c.Write(int64(at), bytes.Repeat([]byte(letter), min(1<<20, size-at))))
		}
		require.NoError(t, c.Close())
	}
}

// TestBackupShowsOneInstant: while the reader stalls, the guest overwrites all of its disks.
func TestBackupShowsOneInstant(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"none", "ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := twoDiskGuest(t, level)
			before := find(p.A.Status(), "db")
			b := startBackup(t, p.A, "-")
			<-b.begun
			overwrite(t, p.A, "B")
			require.Contains(t, isRefused(t, p.A, "backup", "db", "-"), "Another backup")
			stderr, code := b.finish()
			require.Zero(t, code, stderr)

			manifest, disks := unpack(t, &b.data)
			require.Equal(t, level, manifest.Level)
			require.Contains(t, manifest.Config, "xvdb")
			require.Equal(t, twoDisks["db"], bytes.Count(disks[0], []byte("A")))
			require.Equal(t, twoDisks["db/xvdb"], bytes.Count(disks[1], []byte("A")))
			require.Equal(t, before.Revision, find(p.A.Status(), "db").Revision, "the VM is as redundant as it was")
			require.Contains(t, metricsOf(p.A), `holdfast_vm_backups_total{pool="plant",vm="db",result="done"} 1`)
		})
	}
}

// TestBackupFailsAndTheGuestGoesOn: something happens while the reader stalls.
func TestBackupFailsAndTheGuestGoesOn(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		level  string
		happen func(*testing.T, *daemontest.Pool, *backgroundBackup)
		want   string
		runsOn string
	}{
		"full spill area": {"ha", func(t *testing.T, p *daemontest.Pool, _ *backgroundBackup) { overwrite(t, p.A, "B") }, "limit of 1 MiB", "a"},
		"migration": {"ft", func(t *testing.T, p *daemontest.Pool, _ *backgroundBackup) { succeeds(t, p.A, "migrate", "db") },
			"The backup of db failed: the VM has", "b"},
		"daemon's death": {"ha", func(_ *testing.T, p *daemontest.Pool, _ *backgroundBackup) { restart(p.A) }, "the daemon ended", "a"},
		"Ctrl-C":         {"ha", func(_ *testing.T, _ *daemontest.Pool, b *backgroundBackup) { b.cancel(); <-b.ended }, "interrupted", "a"},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := twoDiskGuest(t, test.level)
			b := startBackup(t, p.A, "-", "--spill-limit", "1M")
			<-b.begun
			test.happen(t, p, b)
			stderr, code := b.finish()
			require.NotZero(t, code)
			require.Contains(t, stderr, test.want)

			host := map[string]*daemontest.Member{"a": p.A, "b": p.B}[test.runsOn]
			time.Sleep(time.Second) // in virtual time: until everybody else waits
			host.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_REDUNDANT })
			succeeds(t, host, "backup", "db", os.DevNull)
		})
	}
}

// TestBackupWaitsForItsCheckpoint: at ft, nothing leaves the host while a failover could take the guest's writes back.
func TestBackupWaitsForItsCheckpoint(t *testing.T) {
	t.Parallel()
	for _, failover := range []bool{false, true} {
		daemontest.RunVirtual(t, map[bool]string{false: "confirmed", true: "failover"}[failover], func(t *testing.T) {
			g, folder := newDiskGuest(t, daemontest.Start(t), "ft"), t.TempDir()
			path := filepath.Join(folder, "db.tar")
			_, err := g.B.Daemon.Operators().Halt(t.Context(), &v1.HaltRequest{Vm: "db", Stage: string(api.StageReceived)})
			require.NoError(t, err)
			c := g.dial(g.A)
			require.NoError(t, c.Write(0, bytes.Repeat([]byte("B"), blockBytes)))
			require.NoError(t, c.Close())

			b := startBackup(t, g.A, path)
			time.Sleep(500 * time.Millisecond)
			require.NoFileExists(t, path)
			if failover {
				g.A.PowerOff()
			}
			_, err = g.B.Daemon.Operators().GoOn(t.Context())
			require.NoError(t, err)
			stderr, code := b.finish()
			if failover {
				require.NotZero(t, code)
				require.Empty(t, filesIn(t, folder, "*"))
				return
			}
			require.Zero(t, code, stderr)
			require.Equal(t, []string{"db.tar"}, filesIn(t, folder, "*"))
			require.Equal(t, blocks{"B": 1, "A": diskBlocks - 1}, blocksIn(t, path))
		})
	}
}

func filesIn(t *testing.T, folder, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(folder, pattern))
	require.NoError(t, err)
	for i := range paths {
		paths[i] = filepath.Base(paths[i])
	}
	return paths
}

func blocksIn(t *testing.T, backup string) blocks {
	data, err := os.ReadFile(backup)
	require.NoError(t, err)
	_, disks := unpack(t, bytes.NewReader(data))
	return countBlocks(disks[0])
}

func TestBackupOfAStoppedVM(t *testing.T) { daemontest.Virtual(t, testBackupOfAStoppedVM) }

func testBackupOfAStoppedVM(t *testing.T) {
	g, path := newDiskGuest(t, daemontest.Start(t), "ha"), filepath.Join(t.TempDir(), "db.tar")
	require.Contains(t, succeeds(t, g.W, "backup", "db", path, "--dry-run"), "Would back up db")
	require.Contains(t, isRefused(t, g.A, "backup", "db", g.image), "is not a backup")
	require.Contains(t, succeeds(t, g.A, "backup", "db", path, "--dry-run"), "Would back up db")
	require.NoFileExists(t, path)

	g.writes(g.A, "B", 128)
	succeeds(t, g.W, "stop", "db")
	for _, host := range []*daemontest.Member{g.A, g.B, g.W} {
		require.Contains(t, succeeds(t, host, "backup", "db", path, "--json"), `"DONE"`)
		require.Equal(t, lastWritten, blocksIn(t, path))
	}
	g.fill(g.copyOn(g.B), "R", 1)
	require.Contains(t, isRefused(t, g.B, "backup", "db", path), "changed from dom0")
	require.Equal(t, lastWritten, blocksIn(t, path), "the earlier backup stays")
}

// TestBackupTakesNoCorruptData: the device returns something else than the guest wrote.
func TestBackupTakesNoCorruptData(t *testing.T) { daemontest.Virtual(t, testBackupTakesNoCorruptData) }

func testBackupTakesNoCorruptData(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	g.writes(g.A, "B", 128)
	g.fill(g.image, "X", 1)
	path := filepath.Join(t.TempDir(), "db.tar")
	succeeds(t, g.A, "backup", "db", path)
	require.Equal(t, lastWritten, blocksIn(t, path))
}
