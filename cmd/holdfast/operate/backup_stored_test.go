package operate

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// acceptedFolder creates a folder that can be a pool-wide destination although nothing is mounted there.
func acceptedFolder(t *testing.T, parent string) string {
	folder := filepath.Join(parent, "share")
	require.NoError(t, os.Mkdir(folder, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(folder, ".holdfast-here"), nil, 0o600))
	return folder
}

func allowRoot(root string, hosts ...*daemontest.Member) {
	for _, host := range hosts {
		host.BackupRoots = []string{root}
	}
	restart(hosts...)
}

func onlyDestination(t *testing.T, at *daemontest.Member, vm ...string) *v1.Destination {
	list := &v1.ListDestinationsResponse{}
	require.NoError(t, protojson.Unmarshal([]byte(succeeds(t, at, append([]string{"backups", "--json"}, vm...)...)), list))
	require.Len(t, list.Destinations, 1)
	return list.Destinations[0]
}

func TestPoolWideDestination(t *testing.T) { daemontest.Virtual(t, testPoolWideDestination) }

func testPoolWideDestination(t *testing.T) {
	root, p := t.TempDir(), daemontest.Start(t)
	folder, outside := acceptedFolder(t, root), acceptedFolder(t, t.TempDir())
	allowRoot(root, p.A)
	g := newDiskGuest(t, p, "ha")
	require.Contains(t, agrees(t, g.W, exitRefused, "destination", "add", "nas", outside), "is not allowed")
	require.Contains(t, agrees(t, g.W, exitRefused, "destination", "add", "nas", "share"), "absolute path")
	require.Contains(t, agrees(t, g.W, exitRefused, "destination", "add", "off", folder), "cannot name")
	succeeds(t, g.W, "destination", "add", "nas", folder, "--dry-run")
	require.Contains(t, agrees(t, g.W, exitRefused, "backup", "db", "--to", "nas"), "defines that destination")

	require.Contains(t, succeeds(t, g.W, "destination", "add", "nas", folder), "b cannot store backups in nas")
	succeeds(t, g.W, "backup", "db", "--to", "nas", "--dry-run")
	require.Empty(t, filesIn(t, folder, "*.tar"))
	succeeds(t, g.W, "backup", "db", "--to", "nas")
	nas := onlyDestination(t, g.B, "db")
	require.True(t, nas.PoolWide)
	require.Contains(t, nas.Errors["b"], "backup-roots")
	require.Equal(t, []string{"a"}, nas.Backups[0].Hosts)
	require.Empty(t, onlyDestination(t, g.B, "mail").Backups)
	require.Empty(t, g.W.Status().ToDo)

	require.Contains(t, succeeds(t, g.W, "set", "db", "backup-to=nas", "backup-every=10s", "backup-keep=1"), "on b until backup-roots")
	for range 3 {
		awaitBackup(g.W, "a")
	}
	require.Eventually(t, func() bool { return len(filesIn(t, folder, "*.tar")) == 2 }, time.Minute, time.Second)
	require.Equal(t, blocks{"A": diskBlocks}, blocksIn(t, filepath.Join(folder, nas.Backups[0].Name)))

	require.NoError(t, os.Rename(folder, folder+".old"))
	require.NoError(t, os.Symlink(outside, folder))
	awaitEvent(t, g.A, "through a symbolic link")
	require.Empty(t, filesIn(t, outside, "*.tar"))

	require.Contains(t, succeeds(t, g.W, "destination", "remove", "nas"), "A schedule still has")
	require.Contains(t, agrees(t, g.W, exitRefused, "destination", "remove", "nas"), "defines no destination")
}

func TestNoVerdictOnAFolderThatCannotBeListed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const verdict = "No backups were found"
		folder := acceptedFolder(t, t.TempDir())
		p := startWithDestinations(t, member.Destinations{"nas": {Folder: folder}})
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		require.Contains(t, succeeds(t, p.A, "backups"), verdict)

		p.B.PowerOff() // its folder need not be the same as that of a
		awaitSilent(p.A, "b")
		require.NotContains(t, succeeds(t, p.A, "backups"), verdict)

		require.NoError(t, os.Rename(folder, folder+".old"))
		shown, said, code := holdfast(t, p.A.Socket, "backups")
		require.NotContains(t, shown, verdict)
		require.Contains(t, said, "No host can use nas")
		require.Equal(t, exitUnknown, code)
		_, _, code = holdfast(t, p.A.Socket, "backups", "--json")
		require.Equal(t, exitUnknown, code)
	})
}

func TestRootsDestinationWins(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		own, shared, p := t.TempDir(), acceptedFolder(t, t.TempDir()), daemontest.Start(t)
		p.A.Backups = member.Destinations{"nas": {Folder: own}}
		allowRoot(shared, p.A, p.B)
		g := newDiskGuest(t, p, "ha")
		require.Contains(t, succeeds(t, g.W, "destination", "add", "nas", shared), "a uses [backups.nas]")
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		require.Len(t, filesIn(t, own, "*.tar"), 1)
		require.Empty(t, filesIn(t, shared, "*.tar"))

		name := filesIn(t, own, "*.tar")[0]
		succeeds(t, g.W, "backup", "db", filepath.Join(shared, name))
		require.Contains(t, agrees(t, g.W, exitRefused, "restore", "db", name, "--from", "nas", "--confirm", "db"), "different backups")
	})
}

func TestBackupNowRemembersItsMount(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder := t.TempDir()
		if err := unix.Mount("none", folder, "tmpfs", 0, "size=3m"); err != nil { // for one backup and a half
			t.Skipf("only root can mount a file system: %v", err)
		}
		t.Cleanup(func() { _ = unix.Unmount(folder, unix.MNT_DETACH) })
		g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: folder}}), "ha")
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		require.Contains(t, isRefused(t, g.W, "backup", "db", "--to", "nas"), "no space left")
		require.Len(t, filesIn(t, folder, "*"), 1)
		require.NoError(t, unix.Unmount(folder, unix.MNT_DETACH))
		require.Contains(t, agrees(t, g.W, exitRefused, "backup", "db", "--to", "nas"), "is not mounted")
	})
}

// A script does not run in virtual time.
func TestCancelBackupNow(t *testing.T) {
	t.Parallel()
	begun := filepath.Join(t.TempDir(), "begun")
	script := "[ -e " + begun + " ] || { touch " + begun + "; sleep 600; }; cat >/dev/null"
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"tape": {Command: script, Prune: "rm " + begun}}), "ha")
	store := &v1.DoRequest{NoWait: true, Order: &v1.DoRequest_StoreBackup{StoreBackup: &v1.StoreBackup{Vm: "db", Destination: "tape"}}}
	answer, err := api.Dial(g.W.Socket).Do(t.Context(), connect.NewRequest(store))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(filesIn(t, filepath.Dir(begun), "*")) > 0 }, time.Minute, 10*time.Millisecond)
	succeeds(t, g.A, "cancel", answer.Msg.OperationId)
	require.Contains(t, succeeds(t, g.W, "backup", "db", "--to", "tape"), "not read back")
	require.FileExists(t, begun, "prune does not run")
}

func TestRestoreStoredBackupInPlace(t *testing.T) {
	daemontest.Virtual(t, testRestoreStoredBackupInPlace)
}

// Only the host that does not run the VM sees the folder.
func testRestoreStoredBackupInPlace(t *testing.T) {
	folder, p := acceptedFolder(t, t.TempDir()), daemontest.Start(t)
	allowRoot(folder, p.B)
	g := newDiskGuest(t, p, "ha")
	succeeds(t, g.W, "destination", "add", "nas", folder)
	succeeds(t, g.W, "backup", "db", filepath.Join(folder, "db.tar"))
	data, err := os.ReadFile(filepath.Join(folder, "db.tar"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(folder, "bad.tar"), bytes.Replace(data, []byte("AAAA"), []byte("AARA"), 1), 0o600))
	g.writes(g.A, "B", 128)

	restore := func(name string) []string { return []string{"restore", "db", name, "--from", "nas", "--confirm", "db"} }
	require.Contains(t, agrees(t, g.W, exitRefused, restore("../share/db.tar")...), "No host sees")
	require.Contains(t, isRefused(t, g.W, restore("bad.tar")...), "checksum")
	require.Contains(t, isRefused(t, g.W, "restore", "new", "bad.tar", "--from", "nas", "--confirm", "new"), "checksum")
	require.Len(t, g.W.Status().Vms, 1)
	g.serves(g.A, lastWritten)

	succeeds(t, g.W, restore("db.tar")...)
	g.serves(g.B, blocks{"A": diskBlocks})
	kept := find(g.W.Status(), "db").Snapshots
	require.Len(t, kept, 1)
	succeeds(t, g.W, "snapshot", "revert", "db", kept[0].Name, "--confirm", "db")
	g.serves(g.B, lastWritten)
}

func TestRestoreBackupOfAnotherPool(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder := acceptedFolder(t, t.TempDir())
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		uuid := regexp.MustCompile(`uuid = .([-\w]+)`).FindStringSubmatch(succeeds(t, g.W, "config", "db"))[1]
		succeeds(t, g.W, "backup", "db", filepath.Join(folder, "db.tar"))
		data, err := os.ReadFile(filepath.Join(folder, "db.tar"))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(folder, "kernel.tar"), bytes.Replace(data, []byte("memory"), []byte("kernel"), 1), 0o600))

		later := daemontest.Start(t)
		allowRoot(folder, later.A, later.B)
		succeeds(t, later.W, "destination", "add", "nas", folder)
		require.Equal(t, []string{"a", "b"}, onlyDestination(t, later.W, "db").Backups[0].Hosts)
		require.Contains(t, agrees(t, later.W, exitRefused, "restore", "db", "kernel.tar", "--from", "nas", "--confirm", "db"), "--trust-config")

		succeeds(t, later.W, "restore", "db", "db.tar", "--from", "nas", "--confirm", "db", "--level", "ha", "--second", "a")
		require.Equal(t, v1.VM_REDUNDANT, find(later.B.Status(), "db").State)
		require.Equal(t, blocks{"A": diskBlocks}, g.reads(later.B))
		require.Contains(t, succeeds(t, later.W, "config", "db"), uuid)

		succeeds(t, later.W, "restore", "copy", "db.tar", "--from", "nas", "--confirm", "copy")
		require.NotContains(t, succeeds(t, later.W, "config", "copy"), uuid)
		require.Equal(t, "none", find(later.W.Status(), "copy").Level)
		require.Contains(t, agrees(t, later.W, exitRefused, "restore", "copy", "db.tar", "--from", "nas", "--confirm", "copy"), "and not of copy")
	})
}

func TestRestoreBackupOfADeletedVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder, disc := acceptedFolder(t, t.TempDir()), saveDisc(t, "setup.iso")
		g := createdGuest(t, "ha", "--os", "windows", "--iso", disc)
		g.writes(g.A, "B", diskBlocks)
		succeeds(t, g.W, "stop", "db")
		allowRoot(folder, g.A)
		succeeds(t, g.W, "destination", "add", "nas", folder, "--when-ready")
		stored := succeeds(t, g.W, "backup", "db", "--to", "nas")
		succeeds(t, g.W, "delete", "db", "--confirm", "db")

		name := onlyDestination(t, g.W, "db").Backups[0].Name
		require.Contains(t, stored, name)
		require.Contains(t, agrees(t, g.B, 0, "restore", "db", name, "--from", "nas", "--confirm", "db"), "CD drives are empty")
		require.Equal(t, "ha", find(g.B.Status(), "db").Level)
		require.Equal(t, blocks{"B": diskBlocks}, g.reads(g.A))
		require.NotContains(t, g.A.Host.Config("db"), disc)
	})
}

func TestBackupLeavesReservedSpace(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := smallPool(t, "xfs")
		succeeds(t, p.A, "create", "thin", "--disk", "200M", "--memory", "64M", "--level", "none")
		succeeds(t, p.A, "stop", "db")
		folder := acceptedFolder(t, p.A.Copies(""))
		allowRoot(folder, p.A)
		succeeds(t, p.A, "destination", "add", "local", folder, "--when-ready")

		filler, err := os.Create(filepath.Join(folder, "filler"))
		require.NoError(t, err)
		defer filler.Close()
		var room unix.Statfs_t
		require.NoError(t, unix.Statfs(folder, &room))
		var reserved uint64
		p.A.Await(func(s *v1.StatusResponse) bool {
			reserved = s.Members[0].SnapshotReservedBytes
			return reserved > 200<<20
		})
		require.NoError(t, unix.Fallocate(int(filler.Fd()), 0, 0, int64(room.Bavail)*room.Bsize-int64(reserved)-12<<20))
		require.Contains(t, isRefused(t, p.A, "backup", "db", "--to", "local"), "reserved for VMs")
		require.Empty(t, filesIn(t, folder, "*.tar"))
	})
}

func TestCancelRestoreOfAStoredBackup(t *testing.T) {
	for vm, file := range map[string]string{"db": ".staged", "copy": "/copy-"} {
		daemontest.RunVirtual(t, vm, func(t *testing.T) {
			folder, g := acceptedFolder(t, t.TempDir()), createdGuest(t, "ha")
			before, files := importedFiles(t, g.A), hookFiles(g.A)
			allowRoot(folder, g.A)
			awaitDB(g.A, v1.VM_REDUNDANT)
			succeeds(t, g.A, "destination", "add", "nas", folder, "--when-ready")
			succeeds(t, g.A, "backup", "db", filepath.Join(folder, "db.tar"))
			g.writes(g.A, "B", diskBlocks)
			guest := g.A.Host.Guest("db")

			reached, resume := make(chan struct{}), make(chan struct{})
			hold := sync.OnceFunc(func() {
				close(reached)
				<-resume
			})
			files.opening.Store(new(func(path string) {
				if strings.Contains(path, file) {
					hold()
				}
			}))
			restore := []string{"restore", vm, "db.tar", "--from", "nas", "--confirm", vm}
			succeeds(t, g.A, append(restore, "--no-wait")...)
			<-reached
			time.AfterFunc(time.Second, func() { close(resume) }) // the command waits for the end
			succeeds(t, g.A, "cancel", awaitOperation(t, g.A, "restore_backup", v1.Operation_RUNNING).Id)
			awaitOperation(t, g.A, "restore_backup", v1.Operation_CANCELLED)

			require.Same(t, guest, g.A.Host.Guest("db"))
			require.Equal(t, blocks{"B": diskBlocks}, g.reads(g.A))
			require.Equal(t, before, importedFiles(t, g.A))
			g.A.Await(func(*v1.StatusResponse) bool { return len(filesIn(t, g.A.Copies("db"), "restore*")) == 0 })
			require.NotContains(t, succeeds(t, g.A, restore...), "DIFFERENT")
		})
	}
}

func TestRestoreRefusesAnotherVMWithTheSameName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder, other, g := acceptedFolder(t, t.TempDir()), createdGuest(t, "ha"), createdGuest(t, "ha")
		succeeds(t, other.A, "backup", "db", filepath.Join(folder, "db.tar"))
		allowRoot(folder, g.A)
		awaitDB(g.A, v1.VM_REDUNDANT)
		succeeds(t, g.A, "destination", "add", "nas", folder, "--when-ready")
		stored := []string{"restore", "db", "db.tar", "--from", "nas", "--confirm", "db"}
		require.Contains(t, agrees(t, g.W, exitRefused, stored...), "DIFFERENT VM named db")
		require.Contains(t, agrees(t, g.W, 0, append(stored, "--backup-of", "db")...), "DIFFERENT VM named db")

		succeeds(t, g.A, "stop", "db")
		file := []string{"restore", "db", filepath.Join(folder, "db.tar"), "--confirm", "db"}
		require.Contains(t, agrees(t, g.A, exitRefused, file...), "DIFFERENT VM named db")
		require.Contains(t, agrees(t, g.A, 0, append(file, "--backup-of", "db")...), "DIFFERENT VM named db")
	})
}

func TestAddDestinationExplainsOnce(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		root, p := t.TempDir(), daemontest.Start(t)
		allowRoot(root, p.A, p.B)
		for _, share := range []string{"//nas/backup", `\\nas\backup`, "nas:/backup", "smb://nas/backup"} {
			said := agrees(t, p.W, exitRefused, "destination", "add", "nas", share)
			require.Contains(t, said, share+" is a network share. Mount it on every host")
			require.NotContains(t, said, "is not allowed")
		}
		said := agrees(t, p.W, exitRefused, "destination", "add", "nas", "/srv/backup")
		require.Contains(t, said, "a and b cannot store backups in nas")
		require.Equal(t, 1, strings.Count(said, "is not allowed"))
	})
}

func TestAddDestinationCreatesItsFolder(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		root := t.TempDir()
		share := filepath.Join(root, "nas")
		folder := filepath.Join(share, "holdfast")
		require.NoError(t, os.Mkdir(share, 0o700))
		if err := unix.Mount("none", share, "tmpfs", 0, "size=20m"); err != nil {
			t.Skipf("only root can mount a file system: %v", err)
		}
		t.Cleanup(func() { _ = unix.Unmount(share, unix.MNT_DETACH) })
		p := daemontest.Start(t)
		allowRoot(root, p.A, p.B)
		g := newDiskGuest(t, p, "ha")
		require.Contains(t, agrees(t, g.W, exitRefused, "destination", "add", "nas", folder), "--create")
		require.Contains(t, succeeds(t, g.W, "destination", "add", "nas", folder, "--create", "--dry-run"), "create that folder on a and b")
		require.NoDirExists(t, folder)
		succeeds(t, g.W, "destination", "add", "nas", folder, "--create")
		succeeds(t, g.W, "backup", "db", "--to", "nas")
		require.Len(t, filesIn(t, folder, "*.tar"), 1)

		require.NoError(t, unix.Unmount(share, unix.MNT_DETACH))
		agrees(t, g.W, exitRefused, "destination", "add", "nas", folder, "--create")
		require.NoDirExists(t, folder, "its share is not mounted")
	})
}
