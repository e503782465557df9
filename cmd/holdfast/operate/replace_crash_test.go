package operate

import (
	"errors"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

// In these tests a daemon ends in the middle of a phase, and loses the write that it is at. Unlike in TestRevertIsInterrupted, its
// guests keep running, and its successor is there at once.

var errCrashed = errors.New("the daemon has crashed")

// notReplaced is what the guest has written last.
var notReplaced = blocks{"D": diskBlocks}

// crashAt has a run a command, and its daemon crash at a step.
func (g *patchedGuest) crashAt(step string, command ...string) {
	var outcome error
	if step[:1] == g.A.Name() {
		outcome = errCrashed
	}
	g.until(step, outcome, func() { go run(g.t.Context(), io.Discard, g.A.Socket, command...) })
	restart(g.A)
}

// crashWhen has a member run a command, and its daemon crash as soon as its status shows a phase.
func (g *diskGuest) crashWhen(m *daemontest.Member, inPhase func(*v1.StatusResponse) bool, command ...string) {
	g.DelayLinks(20 * time.Millisecond) // so that each order takes a while
	restart(g.A, g.W, g.B)
	time.Sleep(3 * time.Second)
	go run(g.t.Context(), io.Discard, m.Socket, command...)

	// A status takes as long as some phases, so the requests overlap.
	var asking sync.WaitGroup
	defer asking.Wait()
	var mu sync.Mutex
	var newest time.Time
	var reached atomic.Bool
	for began := time.Now(); !reached.Load(); time.Sleep(5 * time.Millisecond) {
		require.Less(g.t, time.Since(began), 10*time.Second, "the command has not been seen in its phase")
		asking.Go(func() {
			status := m.Status()
			mu.Lock()
			defer mu.Unlock()
			if status == nil || status.AsOf.AsTime().Before(newest) {
				return
			}
			newest = status.AsOf.AsTime()
			if inPhase(status) {
				reached.Store(true)
			}
		})
	}
	restart(m)
}

func TestRevertSurvivesACrash(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]blocks{
		"a stages": afterPatch, "a keeps": afterPatch, "a writes": beforePatch, "b stages": beforePatch, "a opens": beforePatch,
	} {
		daemontest.RunVirtual(t, step, func(t *testing.T) {
			g := newPatchedGuest(t, "ha")
			g.crashAt(step, revertToGood...)
			g.settlesWith(want)
		})
	}
	daemontest.RunVirtual(t, "the guest shuts down", func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.A.Host.Fail(inmemory.Ending, 1)
		succeeds(t, g.A, append(revertToGood, "--no-wait")...)
		awaitDB(g.A, v1.VM_OFF)
		restart(g.A)
		g.settlesWith(afterPatch)
	})
}

func TestRestoreOfAStoredBackupSurvivesACrash(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]blocks{"a stages": notReplaced, "a keeps": notReplaced, "a writes": afterPatch, "a opens": afterPatch} {
		daemontest.RunVirtual(t, step, func(t *testing.T) {
			folder, g := acceptedFolder(t, t.TempDir()), newPatchedGuest(t, "ha")
			allowRoot(folder, g.A)
			awaitDB(g.A, v1.VM_REDUNDANT)
			succeeds(t, g.A, "destination", "add", "nas", folder, "--when-ready")
			succeeds(t, g.A, "backup", "db", filepath.Join(folder, "db.tar"))
			g.writes(g.A, "D", diskBlocks)
			g.crashAt(step, "restore", "db", "db.tar", "--from", "nas", "--confirm", "db")
			g.settlesWith(want)
		})
	}
}

func TestRestoreOfAFileSurvivesACrash(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]blocks{"a stages": notReplaced, "a writes": afterPatch, "a opens": afterPatch} {
		daemontest.RunVirtual(t, step, func(t *testing.T) {
			backup, g := filepath.Join(t.TempDir(), "db.tar"), newPatchedGuest(t, "ha")
			succeeds(t, g.A, "backup", "db", backup)
			g.writes(g.A, "D", diskBlocks)
			succeeds(t, g.A, "stop", "db")
			g.crashAt(step, "restore", "db", backup, "--confirm", "db")
			if step == "a stages" {
				time.Sleep(5 * time.Second)
				require.Equal(t, v1.VM_OFF, find(g.A.Status(), "db").State)
				succeeds(t, g.A, "start", "db")
			}
			g.settlesWith(want)
		})
	}
}

// TestInterruptedRestartLeavesNoVMOff has the phase between these two.
func TestRestartSurvivesACrash(t *testing.T) {
	t.Parallel()
	for phase, stopped := range map[string]bool{"before the stop": false, "after the start": true} {
		daemontest.RunVirtual(t, phase, func(t *testing.T) {
			g := newDiskGuest(t, daemontest.Start(t), "ha")
			var seenOff bool
			g.crashWhen(g.W, func(s *v1.StatusResponse) bool {
				v := find(s, "db")
				seenOff = seenOff || v.State == v1.VM_OFF
				return v.Restarting && v.State != v1.VM_OFF && seenOff == stopped
			}, "config", "db", "memory=2M", "--restart")
			g.W.Await(func(s *v1.StatusResponse) bool { return isRedundant(s) && !find(s, "db").Restarting })
			require.EqualValues(t, 2, createdMiB(t, g.A))
		})
	}
}

// TestInterruptedKeepCopyContinues has the phase after this one.
func TestKeepCopySurvivesACrashAfterItsChoice(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		g.fill(g.copyOn(g.B), "R", diskBlocks)
		g.crashWhen(g.B, func(s *v1.StatusResponse) bool {
			return slices.ContainsFunc(s.Activities, func(a *v1.Activity) bool { return a.Phase == "choosing" })
		}, "keep-copy", "db", "--on", "b", "--confirm", "db")
		g.serves(g.B, restored)
	})
}
