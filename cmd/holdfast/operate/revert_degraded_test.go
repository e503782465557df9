package operate

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// Reverts and restores are needed most when something else is wrong, or slow.

// delays has the first write of a step take some time.
func (g *patchedGuest) delays(step string, by time.Duration) {
	first := make(chan struct{}, 1)
	first <- struct{}{}
	g.during(step, func() error {
		select {
		case <-first:
			time.Sleep(by)
		default:
		}
		return nil
	})
}

// a is lost during a resync, so the snapshot on b is the only whole state that is left.
func TestRevertWithoutAUsableCopySuggestsAClone(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.B.PowerOff()
		awaitDB(g.A, v1.VM_ONE_COPY)
		g.writes(g.A, "D", diskBlocks)
		g.until("b resyncs", nil, g.B.PowerOn)
		g.A.PowerOff()
		awaitSilent(g.B, "a")

		said := agrees(t, g.B, exitRefused, append(revertToGood, "--discard-present")...)
		suggestion := regexp.MustCompile(`holdfast (clone .*)`).FindStringSubmatch(said)
		require.NotNil(t, suggestion, said)
		succeeds(t, g.B, strings.Fields(strings.Replace(suggestion[1], "NAME", "rescue", 1))...)

		clone, err := daemontest.DialDisk(g.B.Disk("rescue"))
		require.NoError(t, err)
		defer clone.Close()
		data := make([]byte, diskBlocks*blockBytes)
		require.NoError(t, clone.Read(0, data))
		require.Equal(t, beforePatch, countBlocks(data))
	})
}

func TestRevertAvoidsAMissingDevice(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		succeeds(t, g.A, "stop", "db")
		g.A.PowerOff()
		require.NoError(t, os.Remove(g.image))
		g.A.PowerOn()
		time.Sleep(10 * time.Second)
		require.Contains(t, agrees(t, g.B, 0, append(revertToGood, "--discard-present")...), "runs on b with only one copy")
		require.Equal(t, beforePatch, g.reads(g.B))
	})
}

// The stage fits, but not together with the blocks that the sparse disk then needs.
func TestRestoreCountsTheSpaceOfASparseDisk(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const marginMiB = 256 // what package space leaves free
		p, backup := smallPool(t, "ext4"), filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, p.A, "backup", "db", backup)
		succeeds(t, p.A, "snapshot", "delete", "db", "A", "--confirm", "db")
		succeeds(t, p.A, "create", "empty", "--disk", "16M", "--memory", "64M", "--level", "none")
		succeeds(t, p.A, "stop", "empty")
		restore := []string{"restore", "empty", backup, "--backup-of", "db", "--confirm", "empty"}

		require.NoError(t, leaveFree(p.A, (marginMiB+smallDiskMiB*3/2)<<20))
		require.Contains(t, isRefused(t, p.A, restore...), "not enough space")
		p.A.Await(func(*v1.StatusResponse) bool { return len(filesIn(t, p.A.Copies("empty"), "restore*")) == 0 })

		require.NoError(t, os.Truncate(p.A.Copies("foreign"), 0))
		succeeds(t, p.A, restore...)
		requireGuestHas(t, p.A, "empty", "A", smallDiskMiB<<20)
	})
}

func TestRevertEndsAtTheRecoverySite(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		s.loseSite()
		succeeds(t, s.C, "snapshot", "take", "db", "good", "--when-ready")
		s.writes(s.C, "B", diskBlocks)
		require.Contains(t, succeeds(t, s.C, revertToGood...), "its recovery host")
		require.Equal(t, blocks{"A": diskBlocks}, s.reads(s.C))
	})
}

func TestLifetimeOfTheKeptSnapshotBeginsAfterTheRevert(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const lifetime = 10 * time.Second
		g := newPatchedGuest(t, "ha")
		succeeds(t, g.A, "set", "db", "snapshot-expiry="+lifetime.String())
		g.delays("a writes", 2*lifetime)
		succeeds(t, g.A, revertToGood...)
		ended := time.Now()

		time.Sleep(lifetime / 2)
		snapshots := find(g.B.Status(), "db").Snapshots
		require.Len(t, snapshots, 2)
		require.WithinDuration(t, ended.Add(lifetime), snapshots[1].Expires.AsTime(), 3*time.Second)
		g.B.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").Snapshots) == 1 })
	})
}

func TestNobodySaysRedundantWhileARestoreIsWritten(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.revertUntil("a writes", nil)
		time.Sleep(time.Second)
		for _, m := range []*daemontest.Member{g.A, g.B, g.W} {
			s := m.Status()
			require.NotNil(t, find(s, "db").RestoredPercent, "%s does not know of the restore", m.Name())
			require.False(t, s.Redundant, "%s says: %s", m.Name(), s.Summary)
		}
		g.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	})
}

func TestRevertIsPreparedDuringARestart(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.delays("a stages", 15*time.Second)
		succeeds(t, g.A, append(revertToGood, "--no-wait")...)
		succeeds(t, g.A, "config", "db", "memory=2M", "--restart")
		awaitOperation(t, g.A, "revert_snapshot", v1.Operation_SUCCEEDED)
		g.serves(g.A, beforePatch)
		require.EqualValues(t, 2, createdMiB(t, g.A))
	})
}

// FAILED would promise that the disks will not be replaced.
func TestStalledRestoreIsNotRecordedAsFailed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		backup, g := filepath.Join(t.TempDir(), "db.tar"), newPatchedGuest(t, "ha")
		succeeds(t, g.A, "backup", "db", backup)
		g.writes(g.A, "D", diskBlocks)
		succeeds(t, g.A, "stop", "db")
		g.during("a writes", func() error { return errors.New("the disk is broken") })
		_, _, code := holdfast(t, g.A.Socket, "restore", "db", backup, "--confirm", "db")
		require.NotZero(t, code)
		awaitOperation(t, g.A, "restore", v1.Operation_NOT_KNOWN)

		g.during("a writes", func() error { return nil })
		g.serves(g.A, blocks{"C": diskBlocks})
	})
}

func TestCancelledRevertAdmitsThatItHasStoppedTheVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		var reverting sync.WaitGroup
		var said string
		g.until("b keeps", nil, func() {
			reverting.Go(func() { _, said, _ = holdfast(t, g.A.Socket, revertToGood...) })
		})
		succeeds(t, g.A, "stop", "db")
		reverting.Wait()
		require.Contains(t, said, "The disks of db are as they were.")
		require.NotContains(t, said, "nothing was changed")
	})
}

// A script may repeat the command after that code.
func TestRevertOfDisksThatGrowMeanwhileIsRefusedAsChanged(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.revertUntil("a stages", nil)
		require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes))
		succeeds(t, g.A, "grow", "db")
		require.Equal(t, "CHANGED", awaitOperation(t, g.A, "revert_snapshot", v1.Operation_REFUSED).Code)
	})
}

// The operator has agreed to lose the data that the VM had when it was asked.
func TestRestoreSparesWhatTheVMWritesDuringTheUpload(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		backup, g := filepath.Join(t.TempDir(), "db.tar"), newPatchedGuest(t, "ha")
		succeeds(t, g.A, "backup", "db", backup)
		succeeds(t, g.A, "stop", "db")
		id := g.number()
		g.delays("a stages", 20*time.Second)
		var restoring sync.WaitGroup
		var said string
		restoring.Go(func() { _, said, _ = holdfast(t, g.A.Socket, "restore", "db", backup, "--confirm", "db") })
		awaitOperation(t, g.A, "restore", v1.Operation_RUNNING)

		succeeds(t, g.A, "start", "db")
		g.writes(g.A, "D", diskBlocks)
		// Unlike the command stop of this release, that of an earlier one does not cancel the restore.
		answer, err := g.B.Daemon.Ask(t.Context(), model.Command{Kind: model.CommandStop, VM: id})
		require.NoError(t, err)
		require.Equal(t, model.NoticeDone, answer.Kind, answer.Detail)
		restoring.Wait()
		require.Contains(t, said, "db has changed in the meantime")
		require.Equal(t, notReplaced, g.holds(g.image))
	})
}

// In other products, to destroy a VM is to delete it.
func TestGuestIsPoweredOffAndNotDestroyed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		folder, g := acceptedFolder(t, t.TempDir()), newPatchedGuest(t, "ha")
		allowRoot(folder, g.A)
		awaitDB(g.A, v1.VM_REDUNDANT)
		succeeds(t, g.A, "destination", "add", "nas", folder, "--when-ready")
		succeeds(t, g.A, "backup", "db", filepath.Join(folder, "db.tar"))
		for _, command := range []string{"stop db", "config db memory=2M --restart", "snapshot revert db good", "restore db db.tar --from nas"} {
			said := succeeds(t, g.A, strings.Fields(command+" --timeout 1m --dry-run")...)
			require.Contains(t, said, "is powered off if that takes more than a minute")
			require.NotContains(t, said, "destroy")
		}
	})
}
