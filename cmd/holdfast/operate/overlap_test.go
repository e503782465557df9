package operate

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// These are the ways in which work that ends badly could leave a VM locked.

// requireUnlocked demands that nothing is under way for db, and that it takes commands.
func (g *patchedGuest) requireUnlocked(on *daemontest.Member) {
	g.t.Helper()
	on.Await(func(s *v1.StatusResponse) bool {
		return !slices.ContainsFunc(s.Activities, func(a *v1.Activity) bool { return a.Vm == "db" })
	})
	succeeds(g.t, on, "snapshot", "take", "db", "later")
	succeeds(g.t, on, "backup", "db", os.DevNull)
	succeeds(g.t, on, append(revertToGood, "--when-ready")...)
	g.settlesWith(beforePatch)
	for _, op := range operationsOn(g.t, on) {
		require.NotEqual(g.t, v1.Operation_RUNNING, op.State, "%s: %s", op.Command, op.Text)
	}
}

func TestInterruptedSnapshotLeavesNoLock(t *testing.T) {
	t.Parallel()
	for name, happen := range map[string]func(*patchedGuest){
		"the guest dies":        func(g *patchedGuest) { require.NoError(g.t, g.A.Host.Guest("db").Destroy(g.t.Context())) },
		"the daemon ends":       func(g *patchedGuest) { restart(g.A) },
		"the other daemon ends": func(g *patchedGuest) { restart(g.B) },
		"the VM is stopped": func(g *patchedGuest) {
			succeeds(g.t, g.W, "stop", "db")
			succeeds(g.t, g.W, "start", "db", "--when-ready")
		},
		"both hosts lose power": func(g *patchedGuest) {
			g.A.PowerOff()
			g.B.PowerOff()
			g.A.PowerOn()
			g.B.PowerOn()
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := newPatchedGuest(t, "ha")
			g.until("a keeps", nil, func() { succeeds(t, g.W, "snapshot", "take", "db", "interrupted", "--no-wait") })
			happen(g)
			g.settlesWith(afterPatch)
			g.requireUnlocked(g.W)
		})
	}
}

func TestRevertOfAGuestThatPowersItselfOff(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "before", func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		require.NoError(t, g.A.Host.Guest("db").PowerOff())
		awaitDB(g.W, v1.VM_OFF)
		succeeds(t, g.W, append(revertToGood, "--when-ready")...)
		g.settlesWith(beforePatch)
	})
	daemontest.RunVirtual(t, "while it is staged", func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.revertUntil("a stages", nil)
		require.NoError(t, g.A.Host.Guest("db").PowerOff())
		g.settlesWith(beforePatch)
		awaitOperation(t, g.W, "revert_snapshot", v1.Operation_SUCCEEDED)
	})
}

func TestBackupVanishesDuringItsRestore(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		happen  func(path string) error
		want    blocks
		outcome v1.Operation_State
	}{
		"deleted":   {os.Remove, afterPatch, v1.Operation_SUCCEEDED},
		"truncated": {func(path string) error { return os.Truncate(path, 0) }, notReplaced, v1.Operation_FAILED},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			folder, g := acceptedFolder(t, t.TempDir()), newPatchedGuest(t, "ha")
			allowRoot(folder, g.A)
			awaitDB(g.A, v1.VM_REDUNDANT)
			succeeds(t, g.A, "destination", "add", "nas", folder, "--when-ready")
			succeeds(t, g.A, "backup", "db", filepath.Join(folder, "db.tar"))
			g.writes(g.A, "D", diskBlocks)
			g.until("a stages", nil, func() { succeeds(t, g.A, "restore", "db", "db.tar", "--from", "nas", "--confirm", "db", "--no-wait") })
			require.NoError(t, test.happen(filepath.Join(folder, "db.tar")))
			g.settlesWith(test.want)
			t.Log(awaitOperation(t, g.W, "restore_backup", test.outcome).Text)
			g.requireUnlocked(g.W)
		})
	}
}

func TestRevertKeepsHiddenWrites(t *testing.T) {
	t.Parallel()
	for name, whileDown := range map[string]func(twoSites){
		"older copy":  func(twoSites) {},
		"no image":    func(s twoSites) { require.NoError(s.t, os.Remove(s.image)) },
		"no metadata": func(s twoSites) { require.NoError(s.t, os.RemoveAll(s.A.Copies("db"))) },
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			s := newTwoSites(t)
			awaitRedundantDB(s.A)
			succeeds(t, s.A, "snapshot", "take", "db", "good")
			s.hideWritesOnB()
			time.Sleep(15 * time.Second)
			s.A.PowerOff()
			whileDown(s)
			s.A.PowerOn()
			time.Sleep(15 * time.Second)
			_, _, code := holdfast(t, s.A.Socket, revertToGood...)
			require.NotZero(t, code, "b cannot be asked")
			s.B.PowerOn()
			time.Sleep(15 * time.Second)
			_, said, code := holdfast(t, s.A.Socket, revertToGood...)
			time.Sleep(15 * time.Second)
			if name == "no metadata" {
				require.Contains(t, said, "a has lost the record of its copy")
			}
			if code == 0 { // b has carried it out, and has kept its disks
				kept := find(s.A.Status(), "db").Snapshots
				undo := kept[slices.IndexFunc(kept, func(s *v1.VMSnapshot) bool { return s.Name != "good" })].Name
				succeeds(t, s.A, "snapshot", "revert", "db", undo, "--confirm", "db", "--when-ready")
				time.Sleep(15 * time.Second)
			}
			require.Equal(t, 1, s.holds(s.copyOn(s.B))["B"])
		})
	}
}
