package operate

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// snapshotFolders returns those on a host, whether or not they are complete.
func snapshotFolders(m *daemontest.Member) []string {
	folders, _ := filepath.Glob(filepath.Join(m.Copies(".snapshots"), "db-*"))
	return folders
}

// requireSnapshotOf checks that some hosts each have one snapshot of twoDiskGuest, which is full of a letter.
func requireSnapshotOf(t *testing.T, letter string, hosts ...*daemontest.Member) {
	t.Helper()
	for _, m := range hosts {
		require.Len(t, snapshotFolders(m), 1, m.Name())
		data, err := os.ReadFile(filepath.Join(snapshotFolders(m)[0], "xvda.raw"))
		require.NoError(t, err)
		require.Equal(t, twoDisks["db"], bytes.Count(data, []byte(letter)), m.Name())
	}
}

// awaitHolders waits until a member lists some snapshots of db, each as in "first:a,b".
func awaitHolders(m *daemontest.Member, want ...string) {
	m.Await(func(s *v1.StatusResponse) bool {
		var listed []string
		for _, snapshot := range find(s, "db").GetSnapshots() {
			listed = append(listed, snapshot.Name+":"+strings.Join(snapshot.Hosts, ","))
		}
		return slices.Equal(listed, want)
	})
}

func awaitNoSnapshotFolder(m *daemontest.Member) {
	m.Await(func(*v1.StatusResponse) bool { return len(snapshotFolders(m)) == 0 })
}

func awaitDB(m *daemontest.Member, state v1.VM_State) {
	m.Await(func(s *v1.StatusResponse) bool { return find(s, "db").GetState() == state })
}

// snapshotFaults are a host's files, of which those of snapshots hang or fail when they are opened.
type snapshotFaults struct {
	device.Opener
	hang, fail atomic.Bool
}

func (f *snapshotFaults) Open(path string, size int64) (device.Device, error) {
	if strings.Contains(path, ".snapshots") {
		for f.hang.Load() {
			time.Sleep(100 * time.Millisecond)
		}
		if f.fail.Load() {
			return nil, syscall.EIO
		}
	}
	return f.Opener.Open(path, size)
}

func addSnapshotFaults(t *testing.T, m *daemontest.Member) *snapshotFaults {
	f := &snapshotFaults{Opener: device.System}
	t.Cleanup(func() { f.hang.Store(false) })
	m.Devices = f
	restart(m)
	awaitDB(m, v1.VM_REDUNDANT)
	return f
}

func TestSnapshotIsTakenAndDeleted(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"none", "restart", "ha", "ft", "ha off", "ft off"} {
		daemontest.RunVirtual(t, state, func(t *testing.T) {
			level, off := strings.CutSuffix(state, " off")
			p := twoDiskGuest(t, level)
			if off {
				succeeds(t, p.A, "stop", "db")
			}
			require.Regexp(t, `copies up to .* takes about|grows to at most`, succeeds(t, p.W, "snapshot", "take", "db", "first", "--dry-run"))
			require.Empty(t, snapshotFolders(p.A))
			require.Equal(t, "Took the snapshot first of db.\n", succeeds(t, p.W, "snapshot", "take", "db", "first", "--note", "patch"))
			if !off {
				overwrite(t, p.A, "B")
			}
			requireSnapshotOf(t, "A", p.A)
			if level != "none" {
				requireSnapshotOf(t, "A", p.B)
			}
			s := find(p.A.Status(), "db").Snapshots[0]
			require.Equal(t, "patch", s.Note)
			require.Equal(t, !off, s.Running)
			require.Empty(t, s.Missing)

			succeeds(t, p.B, "snapshot", "delete", "db", "first", "--confirm", "db")
			require.Empty(t, slices.Concat(snapshotFolders(p.A), snapshotFolders(p.B)))
			require.Empty(t, find(p.B.Status(), "db").Snapshots)
		})
	}
}

func TestSnapshotIsRefused(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.ProtectDisk("db", "none", 1<<20)
		p.A.Protect("diskless", "none")
		awaitDB(p.A, v1.VM_UNPROTECTED)
		refused := func(why string, args ...string) {
			t.Helper()
			require.Contains(t, isRefused(t, p.A, append(args, "--dry-run")...), why)
			require.Contains(t, isRefused(t, p.A, args...), why)
		}
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		refused("already has", "snapshot", "take", "db", "first")
		refused("already has", "snapshot", "take", "db", find(p.A.Status(), "db").Snapshots[0].Id)
		refused("not a valid name", "snapshot", "take", "db", "../x")
		refused("mirrors no disk", "snapshot", "take", "diskless")
		refused("Did you mean first?", "snapshot", "delete", "db", "firts", "--confirm", "db")
		refused("would leave the pool with a: first of db", "leave", "a")
		for range 31 {
			succeeds(t, p.A, "snapshot", "take", "db")
		}
		refused("limit of 32", "snapshot", "take", "db")
		succeeds(t, p.A, "stop", "db")
		refused("snapshot delete db --all", "delete", "db", "--confirm", "db")
		refused("snapshot delete db --all", "forget", "db", "--confirm", "db")
		succeeds(t, p.A, "snapshot", "delete", "db", "--all", "--confirm", "db")
		require.Empty(t, snapshotFolders(p.A))
		succeeds(t, p.A, "delete", "db", "--confirm", "db")
	})
}

func TestSnapshotsFillTheirDocument(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.ProtectDisk("db", "none", 1<<20)
		awaitDB(p.A, v1.VM_UNPROTECTED)
		taken := 0
		for tries(t, p.A, "snapshot", "take", "db", "--note", strings.Repeat("<", 200)) { // JSON needs six bytes for each
			taken++
		}
		require.Contains(t, isRefused(t, p.A, "snapshot", "take", "db"), "log has no room")
		require.Len(t, snapshotFolders(p.A), taken)
		succeeds(t, p.A, "snapshot", "delete", "db", "--all", "--confirm", "db")
		succeeds(t, p.A, "snapshot", "take", "db")
	})
}

func TestSnapshotsThatCannotBeListed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		folder, aside := p.B.Copies(".snapshots"), p.B.Copies(".aside")
		time.Sleep(1234 * time.Millisecond) // b is idle while the folder is swapped
		require.NoError(t, os.Rename(folder, aside))
		require.NoError(t, os.WriteFile(folder, nil, 0o600))
		require.Contains(t, succeeds(t, p.A, "snapshot", "take", "db", "second"), "b does not have the snapshot yet")
		awaitHolders(p.A, "first:a", "second:a")
		time.Sleep(1234 * time.Millisecond)
		require.NoError(t, os.Remove(folder))
		require.NoError(t, os.Rename(aside, folder))
		awaitHolders(p.A, "first:a,b", "second:a,b")
	})
}

func TestSnapshotsOfAHostThatWasDown(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		p.B.PowerOff()
		awaitDB(p.A, v1.VM_ONE_COPY)
		require.Contains(t, succeeds(t, p.A, "snapshot", "delete", "db", "first", "--confirm", "db"), "on b is freed later")
		overwrite(t, p.A, "B")
		require.Contains(t, succeeds(t, p.A, "snapshot", "take", "db", "first", "--dry-run"), "b would not get the snapshot yet")
		require.Contains(t, succeeds(t, p.A, "snapshot", "take", "db", "first"), "b does not have the snapshot yet")
		overwrite(t, p.A, "C")
		p.B.PowerOn()
		awaitHolders(p.A, "first:a,b")
		requireSnapshotOf(t, "B", p.A, p.B)
	})
}

func TestSnapshotsFollowTheCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		c := p.Join("c")
		faults := addSnapshotFaults(t, c)
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		overwrite(t, p.A, "B")
		faults.fail.Store(true)
		succeeds(t, p.A, "move-copy", "db", "--from", "b", "--to", "c", "--when-ready")
		require.Contains(t, p.W.AwaitToDo("SNAPSHOT_MISSING", "db", "c").Text, "input/output error")
		requireSnapshotOf(t, "A", p.B)
		faults.fail.Store(false)
		awaitHolders(p.A, "first:a,c")
		awaitNoSnapshotFolder(p.B)
		requireSnapshotOf(t, "A", p.A, c)
	})
}

func TestSnapshotsFollowARecovery(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		awaitRecovery(s.C, v1.Recovery_ON_TARGET)
		succeeds(t, s.C, "snapshot", "take", "db", "before")
		awaitHolders(s.C, "before:a,b")
		s.B.PowerOff()
		s.A.PowerOff()
		awaitRecovery(s.C, v1.Recovery_CUT_OFF)
		s.C.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
		succeeds(t, s.C, "declare-dead", "a", "--confirm", "a")
		succeeds(t, s.C, "recovery", "start", "db", "--confirm", "db")
		succeeds(t, s.C, "snapshot", "take", "db", "away", "--when-ready")
		s.A.PowerOn()
		s.B.PowerOn()
		awaitHolders(s.C, "before:a,b,c", "away:c")
		succeeds(t, s.C, "fail-back", "db", "--when-ready")
		awaitHolders(s.C, "before:a,b", "away:a,b")
		awaitNoSnapshotFolder(s.C)
	})
}

func TestSnapshotsReachAReinstalledHost(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		overwrite(t, p.A, "B")
		p.B.PowerOff()
		awaitDB(p.A, v1.VM_ONE_COPY)
		require.Contains(t, isRefused(t, p.A, "leave", "a"), "would leave the pool with a")
		p.B.Host = p.Network.NewHost()
		p.Replace(p.B, "host", "c")
		succeeds(t, p.A, "leave", "b", "--when-ready")
		awaitHolders(p.A, "first:a,c")
		requireSnapshotOf(t, "A", p.A, p.B)
	})
}

func TestSnapshotFilesVanish(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		image := filepath.Join(snapshotFolders(p.A)[0], "xvda.raw")
		require.NoError(t, os.Remove(image))
		time.Sleep(70 * time.Second) // the next scan
		requireSnapshotOf(t, "A", p.A)

		require.NoError(t, os.RemoveAll(snapshotFolders(p.A)[0]))
		require.NoError(t, os.RemoveAll(snapshotFolders(p.B)[0]))
		time.Sleep(time.Minute)
		require.Equal(t, "holdfast snapshot delete db first", p.W.AwaitToDo("SNAPSHOT_LOST", "db", "").Command)
		succeeds(t, p.A, "snapshot", "delete", "db", "first", "--confirm", "db")
		require.Empty(t, p.A.Status().ToDo)
	})
}

func TestSnapshotSurvivesAnOverride(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "stop", "db")
		p.B.PowerOff()
		succeeds(t, p.A, "snapshot", "take", "db", "first", "--note", "patch", "--expire", "7d")
		before := find(p.A.Status(), "db").Snapshots[0]
		p.A.PowerOff()
		p.W.PowerOff()
		p.B.PowerOn()
		p.B.Await(func(*v1.StatusResponse) bool {
			return tries(t, p.B, "force-start", "db", "--on", "b", "--confirm", "db", "--no-wait", "--within", "10m")
		})
		p.B.Await(func(*v1.StatusResponse) bool { return tries(t, p.B, "declare-dead", "a", "--dry-run") })
		succeeds(t, p.B, "declare-dead", "a", "--confirm", "a")
		require.Empty(t, find(p.B.Status(), "db").Snapshots)
		p.A.PowerOn()
		p.W.PowerOn()
		awaitHolders(p.B, "first:a,b")
		after := find(p.B.Status(), "db").Snapshots[0]
		require.Equal(t, "patch", after.Note)
		require.Equal(t, before.Expires.AsTime(), after.Expires.AsTime())
	})
}

func TestSnapshotOfAForgottenVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "none")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		succeeds(t, p.A, "stop", "db")
		succeeds(t, p.A, "forget", "db", "--force", "--confirm", "db")
		p.B.ProtectDisk("db", "ha", 1<<20)
		restart(p.A)
		require.Contains(t, p.W.AwaitToDo("SNAPSHOT_UNUSED", "db", "a").Text, snapshotFolders(p.A)[0])
		require.Empty(t, find(p.A.Status(), "db").Snapshots, "the new VM has only the name and number of the old one")
		requireSnapshotOf(t, "A", p.A)

		require.NoError(t, os.RemoveAll(snapshotFolders(p.A)[0]))
		time.Sleep(70 * time.Second)
		require.Nil(t, daemontest.FindToDo(p.W.Status(), "SNAPSHOT_UNUSED", "db", "a"))
	})
}

func TestSnapshotExpiresDespiteAWrongClock(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		daemontest.RunVirtual(t, fmt.Sprint(skew), func(t *testing.T) {
			p := twoDiskGuest(t, "ha")
			p.A.Clock = func() time.Time { return time.Now().Add(skew) }
			restart(p.A)
			awaitDB(p.A, v1.VM_REDUNDANT)
			succeeds(t, p.A, "set", "db", "snapshot-expiry=40s")
			succeeds(t, p.A, "snapshot", "take", "db", "kept", "--expire", "0")
			require.Contains(t, succeeds(t, p.A, "snapshot", "take", "db", "brief"), "It expires after 40 s.")
			time.Sleep(30 * time.Second)
			require.Len(t, find(p.A.Status(), "db").Snapshots, 2)
			time.Sleep(20 * time.Second)
			awaitHolders(p.A, "kept:a,b")
			requireSnapshotOf(t, "A", p.A, p.B)
		})
	}
}

func TestEveryMemberRecordsAnExpiry(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "first", "--expire", "20s")
		succeeds(t, p.B, "snapshot", "take", "db", "second", "--expire", "30s")
		time.Sleep(time.Minute)
		for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
			history := succeeds(t, m, "events")
			require.Equal(t, 1, strings.Count(history, "first of db has expired"), "%s:\n%s", m.Name(), history)
			require.Equal(t, 1, strings.Count(history, "second of db has expired"), "%s:\n%s", m.Name(), history)
		}
	})
}

func TestSnapshotThatTakesLong(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		onA, onB := addSnapshotFaults(t, p.A), addSnapshotFaults(t, p.B)
		awaitCopying := func(m *daemontest.Member) {
			m.Await(func(*v1.StatusResponse) bool { return len(snapshotFolders(m)) > 0 })
		}

		onA.hang.Store(true)
		succeeds(t, p.W, "snapshot", "take", "db", "cancelled", "--no-wait")
		awaitCopying(p.A)
		require.Contains(t, isRefused(t, p.A, "backup", "db", "-"), "A snapshot or clone of db is in progress")
		_, id, _ := strings.Cut(isRefused(t, p.A, "snapshot", "take", "db"), "holdfast cancel ")
		time.AfterFunc(time.Second, func() { onA.hang.Store(false) })
		succeeds(t, p.W, "cancel", strings.TrimSpace(id))
		awaitNoSnapshotFolder(p.A)

		onB.hang.Store(true)
		succeeds(t, p.W, "snapshot", "take", "db", "deleted", "--no-wait")
		awaitCopying(p.B)
		succeeds(t, p.A, "snapshot", "delete", "db", "deleted", "--confirm", "db")
		onB.hang.Store(false)
		awaitNoSnapshotFolder(p.B)

		onA.hang.Store(true)
		time.AfterFunc(56*time.Second, func() { onA.hang.Store(false) }) // longer than one call stays open
		_, progress, code := holdfast(t, p.W.Socket, "snapshot", "take", "db", "slow", "--when-ready")
		require.Zero(t, code, progress)
		require.Contains(t, progress, "The snapshot is being stored on a.")
		requireSnapshotOf(t, "A", p.A, p.B)
		awaitHolders(p.A, "slow:a,b")
	})
}

func TestSnapshotWithAnUnreadableManifestCanBeDeleted(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "none")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		manifest := filepath.Join(snapshotFolders(p.A)[0], "manifest.json")
		succeeds(t, p.A, "snapshot", "take", "db", "second")
		require.NoError(t, os.Remove(manifest))
		require.NoError(t, os.Mkdir(manifest, 0o700))
		time.Sleep(time.Minute) // the next scan
		awaitHolders(p.A, "first:", "second:a")
		succeeds(t, p.A, "snapshot", "take", "db", "--dry-run")
		succeeds(t, p.A, "snapshot", "delete", "db", "first", "--confirm", "db")
		p.A.Await(func(*v1.StatusResponse) bool { return len(snapshotFolders(p.A)) == 1 })
		awaitHolders(p.A, "second:a")
	})
}

func TestSnapshotThatOnlyTheFormerHomeHasIntact(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		c := p.Join("c")
		succeeds(t, p.A, "snapshot", "take", "db", "first")
		overwrite(t, p.A, "B")
		image := filepath.Join(snapshotFolders(p.A)[0], "xvda.raw")
		require.NoError(t, os.Chmod(image, 0o600))
		require.NoError(t, os.WriteFile(image, bytes.Repeat([]byte("B"), twoDisks["db"]), 0o600))
		succeeds(t, p.A, "move-copy", "db", "--from", "b", "--to", "c", "--when-ready")
		awaitNoSnapshotFolder(p.B)
		requireSnapshotOf(t, "A", c)
	})
}

func TestSnapshotIsTakenOnceAlthoughItsVMMoves(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		onB := addSnapshotFaults(t, p.B)
		onB.hang.Store(true)
		taken := make(chan bool, 1)
		go func() { taken <- tries(t, p.W, "snapshot", "take", "db", "first") }()
		awaitHolders(p.W, "first:a")
		succeeds(t, p.A, "migrate", "db", "--when-ready")
		time.Sleep(10 * time.Second) // the command is sent again several times
		require.Empty(t, taken)
		onB.hang.Store(false)
		require.True(t, <-taken)
		awaitHolders(p.W, "first:a,b")
	})
}
