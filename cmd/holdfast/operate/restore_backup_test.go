package operate

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// What backedUpGuest's backup has, and what the guest wrote after it.
var (
	inBackup    = blocks{"B": 128, "A": 128, "\x00": diskBlocks - 256}
	afterBackup = blocks{"C": diskBlocks}
)

// backedUpGuest returns a guest that is off, and an earlier backup of it, half of which is a hole.
func backedUpGuest(t *testing.T, p *daemontest.Pool, level string) (g *diskGuest, backup string) {
	g, backup = newDiskGuest(t, p, level), filepath.Join(t.TempDir(), "db.tar")
	g.writes(g.A, "\x00", diskBlocks)
	g.writes(g.A, "A", 256)
	g.writes(g.A, "B", 128)
	succeeds(t, g.A, "backup", "db", backup)
	g.writes(g.A, "C", diskBlocks)
	require.Contains(t, isRefused(t, g.A, "restore", "db", backup, "--confirm", "db"), "not switched off")
	succeeds(t, g.A, "stop", "db")
	return g, backup
}

func (g *diskGuest) hasNoTraceOfARestore() {
	g.t.Helper()
	require.Eventually(g.t, func() bool {
		return len(filesIn(g.t, g.A.Copies("db"), "restore*"))+len(filesIn(g.t, g.B.Copies("db"), "restore*")) == 0
	}, time.Minute, 100*time.Millisecond)
}

func TestBackupIsRestored(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ level, on string }{{"ha", "a"}, {"ft", "b"}} {
		daemontest.RunVirtual(t, test.level+" on "+test.on, func(t *testing.T) {
			g, backup := backedUpGuest(t, daemontest.Start(t), test.level)
			host := map[string]*daemontest.Member{"a": g.A, "b": g.B}[test.on]
			require.Contains(t, succeeds(t, host, "restore", "db", backup, "--dry-run"), "is kept as a snapshot")
			require.Contains(t, succeeds(t, host, "restore", "db", backup, "--dry-run", "--discard-present"), "will be LOST")
			_, _, code := holdfast(t, host.Socket, "restore", "db", backup)
			require.Equal(t, exitUsage, code, "it needs a confirmation")
			require.Equal(t, afterBackup, g.holds(g.image))

			require.Contains(t, succeeds(t, host, "restore", "db", backup, "--confirm", "db"), "db is restored")
			g.serves(host, inBackup)
			g.hasNoTraceOfARestore()
			require.NotRegexp(t, "changed from dom0|has failed|corrupt", succeeds(t, host, "events"))

			kept := find(host.Status(), "db").Snapshots
			require.Len(t, kept, 1)
			succeeds(t, host, "snapshot", "revert", "db", kept[0].Name, "--confirm", "db", "--when-ready")
			g.serves(host, afterBackup)
		})
	}
}

func TestDamagedBackupChangesNothing(t *testing.T) {
	daemontest.Virtual(t, testDamagedBackupChangesNothing)
}

func testDamagedBackupChangesNothing(t *testing.T) {
	g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
	data, err := os.ReadFile(backup)
	require.NoError(t, err)
	data[len(data)/2] ^= 1
	for want, damaged := range map[string][]byte{"checksum does not match": data, "truncated": data[:len(data)-4096], "not a Holdfast backup": data[512:]} {
		require.NoError(t, os.WriteFile(backup, damaged, 0o600))
		require.Contains(t, isRefused(t, g.A, "restore", "db", backup, "--confirm", "db"), want)
		require.Contains(t, isRefused(t, g.A, "restore", "db", backup, "--dry-run"), want)
		g.hasNoTraceOfARestore()
	}

	require.Regexp(t, `holdfast_vm_restores_total\{.*"failed".*\} 2\n`, metricsOf(g.A), "the third one has no manifest, and is not sent")

	// This is what a daemon leaves that dies during an upload.
	require.NoError(t, os.WriteFile(filepath.Join(g.A.Copies("db"), "restore-X.staged"), data, 0o600))
	restart(g.A)
	g.hasNoTraceOfARestore()
	succeeds(t, g.A, "start", "db")
	g.serves(g.A, afterBackup)
}

// TestBackupOfSmallerDisks: the VM has grown since its backup.
func TestBackupOfSmallerDisks(t *testing.T) { daemontest.Virtual(t, testBackupOfSmallerDisks) }

func testBackupOfSmallerDisks(t *testing.T) {
	g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
	require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes))
	succeeds(t, g.A, "grow", "db")
	succeeds(t, g.A, "start", "db")
	g.writes(g.A, "C", 2*diskBlocks)
	succeeds(t, g.A, "stop", "db")
	require.Contains(t, succeeds(t, g.A, "restore", "db", backup, "--confirm", "db"), "the rest of it is zeroed")
	for _, host := range []*daemontest.Member{g.A, g.B} {
		require.Equal(t, blocks{"B": 128, "A": 128, "\x00": 2*diskBlocks - 256}, g.holds(g.copyOn(host)))
	}
}

// At level none, a stopped VM is not resynced, so nothing opens its copy to complete the growth.
func TestRestoreIsRefusedUntilAGrowthIsComplete(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, backup := backedUpGuest(t, daemontest.Start(t), "none")
		require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes))
		succeeds(t, g.A, "grow", "db")
		before := g.holds(g.image)
		require.Contains(t, isRefused(t, g.A, "restore", "db", backup, "--confirm", "db"), "start it once")
		require.Equal(t, before, g.holds(g.image))
	})
}

// halfWritable opens devices of which one takes no writes behind its first MiB while broken is set.
type halfWritable struct {
	device.Opener
	path   string
	broken atomic.Bool
}

type halfWritableDevice struct {
	device.Device
	broken *atomic.Bool
}

func (h *halfWritable) Open(path string, size int64) (device.Device, error) {
	d, err := h.Opener.Open(path, size)
	if err == nil && path == h.path {
		d = halfWritableDevice{d, &h.broken}
	}
	return d, err
}

func (h *halfWritable) Create(path string, size int64) (device.Device, error) {
	d, err := h.Opener.Create(path, size)
	if err == nil && path == h.path {
		d = halfWritableDevice{d, &h.broken}
	}
	return d, err
}

func (d halfWritableDevice) WriteAt(b []byte, at int64) (int, error) {
	if d.broken.Load() && at >= 1<<20 {
		return 0, errors.New("the disk is broken")
	}
	return d.Device.WriteAt(b, at)
}

// TestBackupIsRestoredHalfway: a loses power when half of its copy is overwritten.
func TestBackupIsRestoredHalfway(t *testing.T) {
	t.Parallel()
	forceStart := func(g *diskGuest, on *daemontest.Member) {
		answer, err := on.Daemon.Ask(g.t.Context(), model.Command{Kind: model.CommandForceStart, VM: g.number(), Node: on.Number()})
		require.NoError(g.t, err)
		require.Equal(g.t, model.NoticeDone, answer.Kind)
	}
	for name, then := range map[string]func(g *diskGuest, backup string, devices *halfWritable){
		"it continues": func(g *diskGuest, _ string, devices *halfWritable) {
			devices.broken.Store(false)
			g.A.PowerOn()
			g.serves(g.A, inBackup)
		},
		"it is forced to start": func(g *diskGuest, _ string, devices *halfWritable) {
			require.NoError(g.t, os.Remove(filepath.Join(filepath.Dir(filepath.Dir(g.A.Copies("db"))), "baseline-db")))
			g.A.PowerOn()
			hearsAll(g.A)
			forceStart(g, g.A)
			time.Sleep(3 * time.Second)
			guest, err := g.A.Host.Find("db")
			require.NoError(g.t, err)
			require.Nil(g.t, guest)
			devices.broken.Store(false)
			g.serves(g.A, inBackup)
		},
		"it is repeated on b": func(g *diskGuest, backup string, devices *halfWritable) {
			require.Contains(g.t, isRefused(g.t, g.B, "restore", "db", backup, "--confirm", "db"), "add --discard-present")
			succeeds(g.t, g.B, "restore", "db", backup, "--confirm", "db", "--discard-present", "--no-wait")
			devices.broken.Store(false)
			g.A.PowerOn()
			g.serves(g.B, inBackup)
		},
		"the old data is kept": func(g *diskGuest, _ string, devices *halfWritable) {
			succeeds(g.t, g.B, "keep-copy", "db", "--on", "b", "--confirm", "db")
			devices.broken.Store(false)
			g.A.PowerOn()
			g.serves(g.B, afterBackup)
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := daemontest.Start(t)
			devices := &halfWritable{Opener: device.System, path: p.A.Image("db")}
			p.A.Devices = devices
			restart(p.A)
			g, backup := backedUpGuest(t, p, "ha")
			devices.broken.Store(true)
			_, stderr, code := holdfast(t, g.A.Socket, "restore", "db", backup, "--confirm", "db")
			require.Equal(t, exitUnknown, code)
			require.Contains(t, stderr, "the disk is broken")
			require.Equal(t, blocks{"B": 128, "A": 128, "C": 256}, g.holds(g.image))

			g.A.PowerOff()
			g.B.Await(func(s *v1.StatusResponse) bool { return s.Majority && s.Members[0].State == v1.Member_SILENT })
			require.Equal(t, "is being restored on a", find(g.B.Status(), "db").Note)
			require.Contains(t, isRefused(t, g.B, "start", "db"), "being restored")
			require.Contains(t, isRefused(t, g.B, "forget", "db", "--confirm", "db"), "being restored")
			require.Contains(t, isRefused(t, g.B, "force-start", "db", "--on", "b", "--confirm", "db"), "keep-copy db --on b")
			then(g, backup, devices)
			g.hasNoTraceOfARestore()
		})
	}
}

// TestRestoreOutlastsAChangeOfItsVM: the VM gets a new generation while its secondary writes the backup.
func TestRestoreOutlastsAChangeOfItsVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		devices := &halfWritable{Opener: device.System, path: filepath.Join(p.B.Copies("db"), "data")}
		p.B.Devices = devices
		restart(p.B)
		g, backup := backedUpGuest(t, p, "ha")
		remote := g.Join("c")
		devices.broken.Store(true)
		_, _, code := holdfast(t, g.B.Socket, "restore", "db", backup, "--confirm", "db")
		require.Equal(t, exitUnknown, code)

		answer, err := g.A.Daemon.Ask(t.Context(), model.Command{Kind: model.CommandAddRecovery, VM: g.number(), Node: remote.Number(), Target: time.Minute})
		require.NoError(t, err)
		require.Equal(t, model.NoticeDone, answer.Kind, answer.Detail)
		devices.broken.Store(false)
		g.serves(g.B, inBackup)
		g.hasNoTraceOfARestore()
	})
}

func TestBackupReachesTheRecoveryCopy(t *testing.T) {
	daemontest.Virtual(t, testBackupReachesTheRecoveryCopy)
}

func testBackupReachesTheRecoveryCopy(t *testing.T) {
	g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
	remote := g.Join("c")
	awaitRemote := func(want blocks) {
		require.Eventually(t, func() bool {
			data, _ := os.ReadFile(g.copyOn(remote)) // it does not exist at first
			return maps.Equal(want, countBlocks(data))
		}, time.Minute, 200*time.Millisecond)
	}
	succeeds(t, g.A, "start", "db")
	succeeds(t, g.A, "recovery", "add", "db", "--on", "c", "--rpo", "10s", "--when-ready")
	awaitRemote(afterBackup)
	succeeds(t, g.A, "stop", "db")
	succeeds(t, g.B, "restore", "db", backup, "--confirm", "db")
	g.serves(g.B, inBackup)
	awaitRemote(inBackup)
}
