package operate

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

// What a patchedGuest has in its snapshot "good", and on its disks.
var (
	beforePatch = blocks{"B": 128, "A": diskBlocks - 128}
	afterPatch  = blocks{"C": diskBlocks}
)

const patchedExtents = diskBlocks * blockBytes / (64 << 10)

var revertToGood = []string{"snapshot", "revert", "db", "good", "--confirm", "db"}

// hookedDevices calls a function before each write.
type hookedDevices func(path string, at int64) error

type hookedDevice struct {
	device.Device
	path string
	hook hookedDevices
}

func (h hookedDevices) Open(path string, size int64) (device.Device, error) {
	d, err := device.System.Open(path, size)
	return hookedDevice{d, path, h}, err
}

func (h hookedDevices) Create(path string, size int64) (device.Device, error) {
	d, err := device.System.Create(path, size)
	return hookedDevice{d, path, h}, err
}

func (d hookedDevice) WriteAt(b []byte, at int64) (int, error) {
	if err := d.hook(d.path, at); err != nil {
		return 0, err
	}
	return d.Device.WriteAt(b, at)
}

type patchedGuest struct {
	*diskGuest
	resynced atomic.Int64 // writes to a copy that are not those of a restore
	onStep   atomic.Pointer[func(step string) error]
}

// revertStep names the step of a revert that a write belongs to.
func revertStep(m *daemontest.Member, path string, at int64) string {
	place, isCopy := disk.Place{Folder: m.Copies("db")}, path == m.Image("db") || filepath.Base(path) == "data"
	switch {
	case filepath.Ext(path) == ".staged":
		return "stages"
	case filepath.Base(path) == "xvda.raw":
		return "keeps"
	case filepath.Base(path) == "marks" && disk.Restoring(place):
		return "opens"
	case isCopy && !disk.HalfRestored(place):
		return "resyncs"
	case isCopy && at > 0:
		return "writes"
	}
	return ""
}

func newPatchedGuest(t *testing.T, level string) *patchedGuest {
	p, g := daemontest.Start(t), &patchedGuest{}
	for _, m := range []*daemontest.Member{p.A, p.B} {
		name := m.Name()
		m.Devices = hookedDevices(func(path string, at int64) error {
			step := revertStep(m, path, at)
			if step == "resyncs" {
				g.resynced.Add(1)
			}
			if hook := g.onStep.Load(); hook != nil {
				return (*hook)(name + " " + step)
			}
			return nil
		})
		restart(m)
	}
	g.diskGuest = newDiskGuest(t, p, level)
	g.writes(g.A, "B", 128)
	succeeds(t, g.A, "snapshot", "take", "db", "good")
	g.writes(g.A, "C", diskBlocks)
	g.during("a writes", func() error { g.resynced.Store(0); return nil }) // at ft, a resync follows the shutdown
	return g
}

func (g *patchedGuest) during(want string, do func() error) {
	g.onStep.Store(new(func(step string) error {
		if step != want {
			return nil
		}
		return do()
	}))
}

// revertUntil returns when a revert has reached a step, which then takes three seconds and has the given outcome.
func (g *patchedGuest) revertUntil(step string, outcome error) {
	g.until(step, outcome, func() { succeeds(g.t, g.A, append(revertToGood, "--no-wait")...) })
}

// until is revertUntil for whatever begin starts.
func (g *patchedGuest) until(step string, outcome error, begin func()) {
	reached := make(chan struct{})
	reach := sync.OnceFunc(func() { close(reached) })
	g.during(step, func() error {
		reach()
		time.Sleep(3 * time.Second)
		return outcome
	})
	begin()
	select {
	case <-reached:
	case <-time.After(time.Minute):
		require.FailNow(g.t, "the revert has not reached its step", succeeds(g.t, g.A, "events"))
	}
	g.onStep.Store(nil)
}

// settlesWith is serves for whichever host has the VM.
func (g *patchedGuest) settlesWith(want blocks) {
	g.t.Helper()
	time.Sleep(20 * time.Second)
	g.A.Await(func(s *v1.StatusResponse) bool {
		return find(s, "db").State == v1.VM_REDUNDANT && !find(s, "db").Restarting
	})
	g.serves(map[string]*daemontest.Member{"a": g.A, "b": g.B}[find(g.A.Status(), "db").RunsOn], want)
	g.hasNoTraceOfARestore()
}

func TestRevertNeedsNoResyncAndCanBeUndone(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"restart", "ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := newPatchedGuest(t, level)
			require.Contains(t, succeeds(t, g.B, "snapshot", "revert", "db", "good", "--dry-run"), "is kept as a snapshot")
			require.Equal(t, afterPatch, g.reads(g.A))

			out := succeeds(t, g.B, revertToGood...)
			g.serves(g.A, beforePatch)
			require.Zero(t, g.resynced.Load())
			require.Equal(t, []string{"a", "b"}, find(g.A.Status(), "db").Snapshots[1].Hosts)

			kept := regexp.MustCompile(`before-revert-[\d-]+`).FindString(out)
			succeeds(t, g.A, "stop", "db")
			succeeds(t, g.A, "snapshot", "revert", "db", kept, "--discard-present", "--confirm", "db")
			g.settlesWith(afterPatch)
			require.Zero(t, g.resynced.Load())
			require.Len(t, find(g.A.Status(), "db").Snapshots, 2)
			require.NotRegexp(t, "changed from dom0|has failed|corrupt", succeeds(t, g.A, "events"))
		})
	}
}

func TestRevertIsInterrupted(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		step, victim string
		want         blocks
	}{
		{"a stages", "a", afterPatch}, {"a keeps", "a", afterPatch}, {"b keeps", "a", afterPatch}, {"b keeps", "b", beforePatch},
		{"a writes", "a", beforePatch}, {"a writes", "b", beforePatch}, {"a opens", "a", beforePatch},
		{"b stages", "b", beforePatch}, {"b stages", "a", beforePatch}, {"b writes", "b", beforePatch}, {"b opens", "b", beforePatch},
	} {
		daemontest.RunVirtual(t, test.victim+" loses power while "+test.step, func(t *testing.T) {
			g := newPatchedGuest(t, "ha")
			victim := map[string]*daemontest.Member{"a": g.A, "b": g.B}[test.victim]
			var outcome error
			if test.step[:1] == test.victim {
				outcome = errors.New("no power")
			}
			g.revertUntil(test.step, outcome)
			victim.PowerOff()
			time.Sleep(10 * time.Second)
			victim.PowerOn()
			g.settlesWith(test.want)
		})
	}
}

func TestRevertLosesItsHost(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		for _, step := range []string{"a keeps", "a writes"} {
			daemontest.RunVirtual(t, level+", while "+step, func(t *testing.T) {
				g := newPatchedGuest(t, level)
				g.revertUntil(step, errors.New("no power"))
				time.Sleep(time.Second) // the other members hear of the operation
				g.A.PowerOff()
				time.Sleep(time.Minute)
				require.Equal(t, afterPatch, g.reads(g.B))
				for _, m := range []*daemontest.Member{g.B, g.W} {
					require.Contains(t, succeeds(t, m, "events"), "A revert or restore of db was interrupted on a")
					require.Regexp(t, `revert db to the snapshot good +failed +It was interrupted on a`, succeeds(t, m, "operations"))
				}

				g.A.PowerOn()
				g.settlesWith(afterPatch)
				require.Empty(t, g.A.Status().ToDoItems)
				succeeds(t, g.W, "migrate", "db")
				g.serves(g.A, afterPatch)
			})
		}
	}
}

func TestRevertFallsBackToAFullResync(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"b stages", "b writes", "b opens"} {
		daemontest.RunVirtual(t, step, func(t *testing.T) {
			g := newPatchedGuest(t, "ha")
			broken := errors.New("the disk is broken")
			g.revertUntil(step, broken)
			g.resynced.Store(0)
			// The write-intent log gets over a single failed write, so the disk stays broken for the rest of the attempt.
			g.during(step, func() error { return broken })
			time.Sleep(3500 * time.Millisecond)
			g.onStep.Store(nil)
			g.settlesWith(beforePatch)
			require.GreaterOrEqual(t, g.resynced.Load(), int64(patchedExtents))
		})
	}
}

// After five minutes without a resync, the pool would move the second copy to another host.
func TestSlowRevertGivesWayToAResync(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.during("b stages", func() error { time.Sleep(160 * time.Second / patchedExtents); return nil })
		succeeds(t, g.A, append(revertToGood, "--no-wait")...)
		time.Sleep(160 * time.Second)
		g.settlesWith(beforePatch)
		require.GreaterOrEqual(t, g.resynced.Load(), int64(patchedExtents), "b has not given up")
		require.NotRegexp(t, "changed from dom0|has failed", succeeds(t, g.A, "events"))
	})
}

func TestRevertKeepsWhatOnlyTheOtherCopyHas(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		succeeds(t, g.A, "stop", "db")
		g.fill(g.copyOn(g.B), "X", 1)
		g.A.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").ChangedOn) > 0 })
		require.Contains(t, isRefused(t, g.A, revertToGood...), "keep-copy")
		succeeds(t, g.A, append(revertToGood, "--discard-present")...)
		g.settlesWith(beforePatch)
	})
}

func TestRevertDoesNotWaitForAnUnusableCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.during("b opens", func() error { return errors.New("the disk is broken") })
		require.Contains(t, succeeds(t, g.A, revertToGood...), "with only one copy")
		require.Equal(t, beforePatch, g.reads(g.A))
	})
}

func TestRevertResyncsWhatTheGuestWritesMeanwhile(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.revertUntil("b writes", nil)
		g.A.Await(func(*v1.StatusResponse) bool { return g.A.Host.Guest("db") != nil })
		g.writes(g.A, "D", 1)
		g.resynced.Store(0)
		g.settlesWith(blocks{"D": 1, "B": 127, "A": diskBlocks - 128})
		require.EqualValues(t, 1, g.resynced.Load())
	})
}

func TestRevertWithoutTheFirstHost(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"running", "off"} {
		daemontest.RunVirtual(t, state, func(t *testing.T) {
			g := newPatchedGuest(t, "ft")
			if state == "off" {
				succeeds(t, g.A, "stop", "db")
			}
			g.A.PowerOff()
			time.Sleep(10 * time.Second)
			succeeds(t, g.B, revertToGood...)
			require.Equal(t, beforePatch, g.reads(g.B))
			g.A.PowerOn()
			g.settlesWith(beforePatch)
		})
	}
}

func TestRevertAndOtherCommands(t *testing.T) {
	t.Parallel()
	daemontest.RunVirtual(t, "start is refused", func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.revertUntil("b keeps", nil)
		require.Contains(t, isRefused(t, g.B, "start", "db"), "about to be replaced")
		require.Contains(t, isRefused(t, g.B, revertToGood...), "Another restore")
		require.Contains(t, isRefused(t, g.A, "snapshot", "take", "db"), "is being restored")
		g.settlesWith(beforePatch)
	})
	daemontest.RunVirtual(t, "grow ends it before the stop", func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		guest := g.A.Host.Guest("db")
		g.revertUntil("a stages", nil)
		require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes))
		succeeds(t, g.A, "grow", "db")
		awaitEvent(t, g.A, "asked to revert db")
		require.Same(t, guest, g.A.Host.Guest("db"))
	})
	daemontest.RunVirtual(t, "force-start ends it", func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.revertUntil("b keeps", nil)
		succeeds(t, g.A, "force-start", "db", "--on", "a", "--confirm", "db")
		g.writes(g.A, "D", diskBlocks)
		g.settlesWith(blocks{"D": diskBlocks})
	})
}

func TestFailedRevertStartsTheVMAgain(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.during("a keeps", func() error { return errors.New("the disk is broken") })
		_, stderr, code := holdfast(t, g.A.Socket, revertToGood...)
		require.Equal(t, exitUnknown, code, "a refusal would say that nothing was changed")
		require.Contains(t, stderr, "are as they were")
		g.settlesWith(afterPatch)
	})
}

func TestRevertToADamagedSnapshotLeavesTheVMRunning(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		damageSnapshot(t, g.A, g.B)
		guest := g.A.Host.Guest("db")
		require.Contains(t, isRefused(t, g.A, revertToGood...), "damaged")
		g.settlesWith(afterPatch)
		require.Same(t, guest, g.A.Host.Guest("db"))
	})
}

func TestRevertOfAVMThatIsOutOfService(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		require.Eventually(t, func() bool {
			if guest := g.A.Host.Guest("db"); guest != nil {
				_ = guest.Destroy(t.Context())
			}
			return find(g.A.Status(), "db").State == v1.VM_OUT_OF_SERVICE
		}, 5*time.Minute, 2*time.Second)
		succeeds(t, g.A, revertToGood...)
		g.settlesWith(beforePatch)
		require.NotContains(t, succeeds(t, g.A, "events"), "All components")
	})
}

func TestRevertOfAHungGuest(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		g.A.Host.Fail(inmemory.Ending, 100)
		succeeds(t, g.A, append(revertToGood, "--timeout", "3s")...)
		g.serves(g.A, beforePatch)
		require.Contains(t, succeeds(t, g.A, "events"), "had not shut down after 3s")
	})
}

func TestRevertOfChangedDisks(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		succeeds(t, g.A, "config", "db", "--add-disk", "xvdb=1M", "--restart")
		require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes))
		succeeds(t, g.A, "grow", "db", "--when-ready")
		g.writes(g.A, "C", 2*diskBlocks)
		out := succeeds(t, g.A, revertToGood...)
		require.Regexp(t, "xvdb is not in the snapshot good.*xvda is larger", out)
		for _, host := range []*daemontest.Member{g.A, g.B} {
			require.Equal(t, blocks{"B": 128, "A": diskBlocks - 128, "\x00": diskBlocks}, g.holds(g.copyOn(host)))
		}

		succeeds(t, g.A, "config", "db", "--remove-disk", "xvdb", "--restart", "--confirm", "db")
		kept := find(g.A.Status(), "db").Snapshots[1].Name
		require.Contains(t, succeeds(t, g.A, "snapshot", "revert", "db", kept, "--confirm", "db"), "is left out")
		for _, host := range []*daemontest.Member{g.A, g.B} {
			require.Equal(t, blocks{"C": 2 * diskBlocks}, g.holds(g.copyOn(host)))
		}
	})
}

func TestRevertReachesTheRecoveryCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newPatchedGuest(t, "ha")
		remote := g.Join("c")
		succeeds(t, g.A, "recovery", "add", "db", "--on", "c", "--rpo", "10s", "--when-ready")
		time.Sleep(time.Minute) // the write intent is forgotten
		require.Equal(t, afterPatch, g.holds(g.copyOn(remote)))
		succeeds(t, g.A, revertToGood...)
		require.Zero(t, g.resynced.Load())
		require.Eventually(t, func() bool { return maps.Equal(beforePatch, g.holds(g.copyOn(remote))) }, time.Minute, 200*time.Millisecond)
	})
}
