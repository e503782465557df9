package operate

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// backupToDos returns the codes of a member's to-dos about the backups of a VM.
func backupToDos(s *v1.StatusResponse, vm string) (codes []string) {
	for _, item := range s.ToDoItems {
		if item.Vm == vm && strings.HasPrefix(item.Code, "BACKUP_") {
			codes = append(codes, item.Code)
		}
	}
	return codes
}

func awaitBackupToDos(at *daemontest.Member, vm string, codes ...string) {
	at.Await(func(s *v1.StatusResponse) bool { return slices.Equal(backupToDos(s, vm), codes) })
}

// backupOperations returns the IDs of the backups that are in a state.
func backupOperations(t *testing.T, at *daemontest.Member, state v1.Operation_State) (ids []string) {
	var list v1.ListOperationsResponse
	require.NoError(t, protojson.Unmarshal([]byte(succeeds(t, at, "operations", "--json")), &list))
	for _, o := range list.Operations {
		if o.Command == "backup" && o.State == state {
			ids = append(ids, o.Id)
		}
	}
	return ids
}

func awaitNoBackupOperation(t *testing.T, at *daemontest.Member) {
	require.Eventually(t, func() bool { return len(backupOperations(t, at, v1.Operation_RUNNING)) == 0 }, time.Minute, 50*time.Millisecond)
}

func TestUnmountedDestination(t *testing.T) { daemontest.Virtual(t, testUnmountedDestination) }

func testUnmountedDestination(t *testing.T) {
	folder := t.TempDir()
	if err := unix.Mount("none", folder, "tmpfs", 0, ""); err != nil {
		t.Skipf("only root can mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(folder, unix.MNT_DETACH) })
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"usb": {Folder: folder}}), "ha")
	failsOn := func(host string) {
		g.W.Await(func(s *v1.StatusResponse) bool {
			return strings.HasPrefix(find(s, "db").Backups.Failure, "usb on "+host+": "+folder+" is not mounted")
		})
		require.Empty(t, filesIn(t, folder, "*"))
	}
	succeeds(t, g.W, "set", "db", "backup-to=usb", "backup-every=10s", "backup-keep=2")
	require.True(t, awaitBackup(g.W, "a").Verified)
	require.Regexp(t, `VERIFIED\n.*`+units.Time(backupsSeenBy(g.W, "db").Verified.AsTime())+`\n`, succeeds(t, g.W, "status", "db"))

	require.NoError(t, unix.Unmount(folder, unix.MNT_DETACH))
	restart(g.A)
	failsOn("a")
	g.serves(g.A, blocks{"A": diskBlocks})
	succeeds(t, g.W, "migrate", "db", "--when-ready")
	failsOn("b")

	require.NoError(t, unix.Mount("none", folder, "tmpfs", 0, ""), "the next disk of a rotation")
	awaitBackup(g.W, "b")
	require.NoError(t, unix.Unmount(folder, unix.MNT_DETACH))
	failsOn("b")
	require.NoError(t, os.WriteFile(filepath.Join(folder, ".holdfast-here"), nil, 0o600))
	awaitBackup(g.W, "b")
	awaitBackupToDos(g.W, "db")
}

func TestVMWithoutBackupsIsNamed(t *testing.T) { daemontest.Virtual(t, testVMWithoutBackupsIsNamed) }

func testVMWithoutBackupsIsNamed(t *testing.T) {
	const lost = "db will no longer be backed up."
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"nas": {Folder: t.TempDir()}}), "ha")
	require.Contains(t, succeeds(t, g.W, "set", "db", "backup-every=24h"), "No backups of db are made, because backup-to is off.")
	require.Contains(t, succeeds(t, g.W, "status", "db"), "backup-to is off")
	awaitBackupToDos(g.W, "db", "BACKUP_UNSCHEDULED")

	succeeds(t, g.W, "set", "db", "group=clinic", "backup-every=default")
	succeeds(t, g.W, "set", "clinic", "backup-to=nas", "backup-keep=30")
	awaitBackup(g.W, "a")
	for _, word := range []string{"off", "OFF", "none", "no", "false", "default"} {
		require.Contains(t, succeeds(t, g.W, "set", "clinic", "backup-to="+word, "--dry-run"), lost)
	}
	for _, text := range []string{"# no policies", "[vm.db]\nbackup-to = false"} {
		file := filepath.Join(t.TempDir(), "policies.toml")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		require.Contains(t, succeeds(t, g.W, "apply", file, "--dry-run"), lost)
	}
	out := succeeds(t, g.W, "set", "db", "group=office")
	require.Contains(t, out, lost)
	require.NotContains(t, out, "deleted")
	require.Contains(t, succeeds(t, g.W, "status"), "last backup 0m ago, verified, backup-to is off")
	awaitBackupToDos(g.W, "db", "BACKUP_UNSCHEDULED")
	succeeds(t, g.W, "set", "db", "backup-to=off")
	awaitBackupToDos(g.W, "db")

	succeeds(t, g.W, "set", "db", "backup-to=nas")
	succeeds(t, g.W, "stop", "db")
	require.Contains(t, succeeds(t, g.W, "forget", "db", "--dry-run"), lost)

	g.A.Protect("router", "restart")
	require.Contains(t, succeeds(t, g.A, "set", "router", "backup-to=nas"), "router cannot be backed up")
	awaitBackupToDos(g.W, "router", "BACKUP_IMPOSSIBLE")
}

func TestDestinationNamedLikeOff(t *testing.T) { daemontest.Virtual(t, testDestinationNamedLikeOff) }

func testDestinationNamedLikeOff(t *testing.T) {
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"no": {Folder: t.TempDir()}}), "ha")
	succeeds(t, g.W, "set", "db", "backup-to=no")
	require.Equal(t, "no", awaitBackup(g.W, "a").To)

	file := filepath.Join(t.TempDir(), "policies.toml")
	require.NoError(t, os.WriteFile(file, []byte("[vm.db]\nbackup-to = 'no'"), 0o600))
	require.Contains(t, succeeds(t, g.W, "apply", file, "--dry-run"), "Nothing to change")
	succeeds(t, g.W, "set", "db", "backup-keep=9")
	require.Equal(t, "no", backupsSeenBy(g.W, "db").To)

	require.Contains(t, succeeds(t, g.W, "set", "db", "backup-to=none"), "so it means off")
	require.Empty(t, backupsSeenBy(g.W, "db").To)
}

// Scripts need real time.
func TestHangingBackupIsCancelled(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	hang := member.Destination{Command: fmt.Sprintf("sleep 600 & touch %s/$!; wait; cat >/dev/null", folder)}
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{"tape": hang, "vault": hang, "nas": {Folder: t.TempDir()}}), "ha")
	// hangsUntil waits for the next script, and checks that its child dies of an action.
	hangsUntil := func(action func()) {
		require.Eventually(t, func() bool { return len(filesIn(t, folder, "*")) > 0 }, time.Minute, 50*time.Millisecond)
		pid := filesIn(t, folder, "*")[0]
		require.NoError(t, os.Remove(filepath.Join(folder, pid)))
		action()
		require.Eventually(t, func() bool {
			command, _ := os.ReadFile("/proc/" + pid + "/cmdline")
			return len(command) == 0
		}, time.Minute, 50*time.Millisecond)
	}

	succeeds(t, g.W, "set", "db", "backup-to=tape")
	hangsUntil(func() {
		running := backupOperations(t, g.W, v1.Operation_RUNNING)
		require.Len(t, running, 1)
		require.Contains(t, isRefused(t, g.A, "backup", "db", os.DevNull), "holdfast cancel "+running[0])
		succeeds(t, g.W, "cancel", running[0])
	})
	g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").Backups.Next != nil })

	succeeds(t, g.W, "set", "db", "backup-to=vault")
	hangsUntil(func() { succeeds(t, g.W, "set", "db", "backup-to=nas") })
	g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").Backups.Last.GetTo() == "nas" })

	succeeds(t, g.W, "set", "db", "backup-to=vault")
	hangsUntil(func() { succeeds(t, g.W, "set", "db", "backup-to=off") })
	awaitNoBackupOperation(t, g.W)
	require.Len(t, backupOperations(t, g.B, v1.Operation_CANCELLED), 3)
	require.Len(t, backupOperations(t, g.B, v1.Operation_SUCCEEDED), 1)
	succeeds(t, g.W, "backup", "db", os.DevNull)
}

func TestPruneNeedsEvidenceAndReportsFailure(t *testing.T) {
	t.Parallel()
	file, pruned := filepath.Join(t.TempDir(), "db.tar"), filepath.Join(t.TempDir(), "pruned")
	g := newDiskGuest(t, startWithDestinations(t, member.Destinations{
		"packed": {Command: "gzip -1", Prune: "touch " + pruned},
		"tee":    {Command: "tee " + file, Prune: "touch " + pruned},
		"good":   {Command: "cat >" + file, Verify: "cat " + file, Prune: "touch " + pruned},
		"locked": {Command: "cat >" + file, Verify: "cat " + file, Prune: "echo it is locked >&2; false"},
	}), "ha")
	succeeds(t, g.W, "set", "db", "backup-to=packed")
	awaitBackupToDos(g.W, "db", "BACKUP_FAILING")
	unproven := backupsSeenBy(g.W, "db")
	require.Nil(t, unproven.Last)
	require.NotNil(t, unproven.Next, "it waits for its regular time, because retries could fill the destination")

	succeeds(t, g.W, "set", "db", "backup-to=tee")
	awaitBackupToDos(g.W, "db", "BACKUP_NOT_PRUNED")
	require.Nil(t, backupsSeenBy(g.W, "db").Verified)
	require.NoFileExists(t, pruned)

	succeeds(t, g.W, "set", "db", "backup-to=good")
	awaitBackupToDos(g.W, "db")
	require.FileExists(t, pruned)

	succeeds(t, g.W, "set", "db", "backup-to=locked")
	awaitBackupToDos(g.W, "db", "BACKUP_NOT_PRUNED")
	out, _, _ := holdfast(t, g.W.Socket, "status")
	require.Contains(t, out, "it is locked")
}

func TestDamagedFileDoesNotReplaceABackup(t *testing.T) {
	data, err := os.ReadFile("../../../xen/disk/archive/testdata/version1.tar")
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "db.tar")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	file, err := createOutputFile(path, func(path string) error { return checkBackupOf(path, "db", nil, true) })
	require.NoError(t, err)
	defer file.discard()
	o := submission{asking: asking{Terminal: Terminal{Err: io.Discard}}}
	file.verify = func(from io.Reader) error {
		_, err := o.verifyBackup(t.Context(), from)
		return err
	}
	_, err = file.Write(data[:len(data)-512])
	require.NoError(t, err)
	require.ErrorContains(t, file.commit(), "cannot be read back")
	requireFile(t, path, data)
}

// backupsSeenBy waits for a status, because a single call to a member in real time can time out on a busy machine.
func backupsSeenBy(m *daemontest.Member, vm string) (backups *v1.Backups) {
	m.Await(func(s *v1.StatusResponse) bool {
		backups = find(s, vm).Backups
		return true
	})
	return backups
}
