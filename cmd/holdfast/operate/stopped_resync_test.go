package operate

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

// awaitCopy waits until a host's copy of db has the wanted content.
func (g *diskGuest) awaitCopy(on *daemontest.Member, want blocks) {
	g.t.Helper()
	on.Await(func(*v1.StatusResponse) bool { return maps.Equal(want, g.holds(g.copyOn(on))) })
}

// stoppedWithoutB returns a guest that wrote and was stopped while b was down.
func stoppedWithoutB(t *testing.T, level string) *diskGuest {
	g := newDiskGuest(t, daemontest.Start(t), level)
	g.B.PowerOff()
	g.writes(g.A, "B", 128)
	succeeds(t, g.A, "stop", "db")
	return g
}

// slowlyResyncing returns such a guest while b is getting its writes, which takes some seconds.
func slowlyResyncing(t *testing.T) *diskGuest {
	g := stoppedWithoutB(t, "ha")
	g.DelayLinks(0) // from its restart on, a's socket is off the slow wire, so that a backup does not last as long as the resync
	g.A.Stop()
	g.A.Start()
	g.LimitLinks(200)
	g.B.PowerOn()
	for end := time.Now().Add(time.Minute); g.holds(g.copyOn(g.B))["B"] == 0; time.Sleep(50 * time.Millisecond) {
		require.True(t, time.Now().Before(end), "the resync does not begin")
	}
	require.Less(t, g.holds(g.copyOn(g.B))["B"], 128)
	return g
}

// At level ft the last writes of a guest belong to an epoch that no checkpoint ends.
func TestWritesOfACleanShutdownReachTheSecondary(t *testing.T) {
	t.Parallel()
	for name, shutDown := range map[string]func(*diskGuest){
		"stop": func(g *diskGuest) {
			g.A.Host.Fail(inmemory.Ending, 1) // it takes its time
			succeeds(g.t, g.A, "stop", "db", "--no-wait")
			time.Sleep(time.Second)
			g.writes(g.A, "B", 128)
			require.NoError(g.t, g.A.Host.Guest("db").PowerOff())
		},
		"by itself": func(g *diskGuest) {
			g.writes(g.A, "B", 128)
			require.NoError(g.t, g.A.Host.Guest("db").PowerOff())
		},
		"without a daemon": func(g *diskGuest) {
			g.A.Host.Fail(inmemory.Ending, 1)
			succeeds(g.t, g.A, "stop", "db", "--no-wait")
			time.Sleep(time.Second)
			g.writes(g.A, "B", 128)
			g.A.Stop()
			require.NoError(g.t, g.A.Host.Guest("db").PowerOff())
			g.A.Start()
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := newDiskGuest(t, daemontest.Start(t), "ft")
			shutDown(g)
			time.Sleep(5 * time.Second)
			g.A.PowerOff()
			succeeds(t, g.B, "start", "db", "--within", "60s")
			awaitGuestOn(g.B)
			g.A.PowerOn()
			g.serves(g.B, lastWritten)
		})
	}
}

func TestStopReturnsWhenBothCopiesAreEqual(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ft")
		require.Equal(t, lastWritten, g.holds(g.copyOn(g.B)))
		g.A.PowerOff()
		succeeds(t, g.B, "start", "db", "--within", "60s")
		awaitGuestOn(g.B)
		require.NotContains(t, succeeds(t, g.B, "events"), "out of sync")
	})
}

func TestStoppedVMResyncs(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := stoppedWithoutB(t, level)
			g.B.PowerOn()
			g.awaitCopy(g.B, lastWritten)
			time.Sleep(3 * time.Second)
			succeeds(t, g.W, "status")

			// Both copies are guarded again, and neither counts as changed by the resync.
			restart(g.A, g.B)
			succeeds(t, g.W, "start", "db", "--dry-run")
			for _, m := range []*daemontest.Member{g.A, g.B} {
				g.fill(g.copyOn(m), "R", diskBlocks)
			}
			require.Contains(t, isRefused(t, g.W, "start", "db"), "on a and b was changed from dom0")
		})
	}
}

func TestStoppedVMWhoseDeviceIsGoneIsNotRedundant(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		away := filepath.Join(g.image, "..", "..", "db.img") // within its folder, it would be followed
		require.NoError(t, os.Rename(g.image, away))
		time.Sleep(3 * time.Second)
		s := g.W.Status()
		require.Equal(t, "db is off and has only one usable copy, on b.", s.Summary)
		require.Contains(t, find(s, "db").Note, "the copy on a cannot be used")

		require.NoError(t, os.Rename(away, g.image))
		time.Sleep(3 * time.Second)
		succeeds(t, g.W, "status")
	})
}

func TestStoppedVMWhoseCopyIsDeleted(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, "the second copy is made again at level "+level, func(t *testing.T) {
			g := stoppedGuest(t, level)
			require.NoError(t, os.RemoveAll(g.B.Copies("db")))
			time.Sleep(10 * time.Second)
			succeeds(t, g.W, "status")
			require.Equal(t, lastWritten, g.holds(g.copyOn(g.B)))
		})
	}
	daemontest.RunVirtual(t, "that of its own host does not count until it is back", func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ft")
		succeeds(t, g.A, "migrate", "db")
		awaitRedundantDB(g.B)
		succeeds(t, g.W, "stop", "db")
		folder := g.B.Copies("db")
		require.NoError(t, os.Rename(folder, folder+".away"))
		time.Sleep(3 * time.Second)
		require.Equal(t, "db is off and has only one usable copy, on a.", g.W.Status().Summary)

		require.NoError(t, os.Rename(folder+".away", folder))
		time.Sleep(3 * time.Second)
		succeeds(t, g.W, "status")
	})
	daemontest.RunVirtual(t, "a device does not count without its metadata", func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		succeeds(t, g.W, "start", "db", "--dry-run") // after this check only the stamps are polled
		require.NoError(t, os.RemoveAll(g.A.Copies("db")))
		g.W.Await(func(s *v1.StatusResponse) bool { return s.Summary == "db is off and has only one usable copy, on b." })
		succeeds(t, g.W, "start", "db", "--when-ready")
		awaitRedundantDB(g.W)
		require.Equal(t, lastWritten, g.holds(g.image))
		require.Equal(t, lastWritten, g.holds(g.copyOn(g.B)))
	})
	daemontest.RunVirtual(t, "the loss of the only copy in sync is named", func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.A.PowerOff()
		awaitGuestOn(g.B)
		succeeds(t, g.B, "stop", "db")
		require.NoError(t, os.RemoveAll(g.B.Copies("db")))
		named := func(s *v1.StatusResponse) bool {
			return s.Summary == "db is off and has no usable copy now." && daemontest.FindToDo(s, "COPY_UNUSABLE", "db", "b") != nil
		}
		g.W.Await(named)
		require.Contains(t, g.W.AwaitToDo("COPY_UNUSABLE", "db", "b").Text, "its files are missing")

		g.A.PowerOn() // the attempt to resync it makes a blank copy on b
		time.Sleep(5 * time.Second)
		restart(g.B)
		g.W.Await(named)
		require.Contains(t, g.W.AwaitToDo("COPY_UNUSABLE", "db", "b").Text, "its files are missing")
		require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.image))
	})
}

func TestResyncOfAStoppedVMKeepsChangesFromDom0(t *testing.T) {
	t.Parallel()
	for _, changed := range []string{"a", "b"} {
		daemontest.RunVirtual(t, "on "+changed, func(t *testing.T) {
			g := stoppedWithoutB(t, "ha")
			on, want := map[string]*daemontest.Member{"a": g.A, "b": g.B}[changed], g.holds(g.copyOn(g.B))
			if g.fill(g.copyOn(on), "R", diskBlocks); on == g.B {
				want = restored
			}
			g.B.PowerOn()
			time.Sleep(5 * time.Second)
			require.Equal(t, want, g.holds(g.copyOn(g.B)))
			succeeds(t, g.W, "keep-copy", "db", "--on", changed, "--confirm", "db")
			g.serves(on, restored)
		})
	}
}

func TestCommandsDuringTheResyncOfAStoppedVM(t *testing.T) {
	t.Parallel()
	for name, happen := range map[string]func(*diskGuest) (want blocks){
		"start": func(g *diskGuest) blocks {
			succeeds(g.t, g.A, "start", "db")
			return lastWritten
		},
		"a change from dom0": func(g *diskGuest) blocks {
			g.fill(g.image, "R", diskBlocks)
			require.Contains(g.t, isRefused(g.t, g.W, "start", "db"), "on a was changed from dom0")
			succeeds(g.t, g.W, "keep-copy", "db", "--on", "a", "--confirm", "db")
			return restored
		},
		"a change of the target from dom0": func(g *diskGuest) blocks {
			g.fill(g.copyOn(g.B), "R", diskBlocks)
			g.LimitLinks(0)
			time.Sleep(5 * time.Second) // long enough for the resync to complete
			restart(g.B)
			require.Contains(g.t, isRefused(g.t, g.W, "start", "db"), "on b was changed from dom0")
			succeeds(g.t, g.W, "keep-copy", "db", "--on", "a", "--confirm", "db")
			return lastWritten
		},
		"a change of the target, and start at once": func(g *diskGuest) blocks {
			g.fill(g.copyOn(g.B), "R", diskBlocks)
			require.Contains(g.t, isRefused(g.t, g.W, "start", "db"), "on b was changed from dom0")
			succeeds(g.t, g.W, "keep-copy", "db", "--on", "a", "--confirm", "db")
			return lastWritten
		},
		"a program opens the target for writing, and writes nothing": func(g *diskGuest) blocks {
			g.fill(g.copyOn(g.B), "R", 0)
			g.LimitLinks(0)
			g.awaitCopy(g.B, lastWritten)
			succeeds(g.t, g.W, "start", "db", "--when-ready")
			return lastWritten
		},
		"backup and restore": func(g *diskGuest) blocks {
			backup := filepath.Join(g.t.TempDir(), "db.backup")
			succeeds(g.t, g.A, "backup", "db", backup)
			require.Less(g.t, g.holds(g.copyOn(g.B))["B"], 128, "the resync is still running")
			succeeds(g.t, g.A, "restore", "db", backup, "--confirm", "db")
			return lastWritten
		},
		"the daemons restart": func(g *diskGuest) blocks {
			restart(g.A, g.B)
			g.awaitCopy(g.B, lastWritten)
			succeeds(g.t, g.A, "start", "db")
			return lastWritten
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := slowlyResyncing(t)
			want := happen(g)
			g.LimitLinks(0)
			g.serves(g.A, want)
		})
	}
}

func TestStoppedVMThatGrowsResyncs(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes))
		succeeds(t, g.A, "grow", "db")
		time.Sleep(5 * time.Second)
		succeeds(t, g.W, "status")
		succeeds(t, g.W, "start", "db", "--dry-run")
		g.A.PowerOff()
		succeeds(t, g.B, "start", "db", "--within", "60s")
		awaitGuestOn(g.B)
		require.Equal(t, lastWritten, g.reads(g.B))
	})
}

func TestRecoveryCopyOfAStoppedVMCatchesUp(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		awaitRecovery(s.C, v1.Recovery_ON_TARGET)
		s.C.PowerOff()
		s.writes(s.A, "B", 128)
		succeeds(t, s.A, "stop", "db")
		s.C.PowerOn()
		s.awaitCopy(s.C, lastWritten)

		time.Sleep(2 * time.Second)
		revision := find(s.A.Status(), "db").Revision
		time.Sleep(5 * time.Second)
		require.Equal(t, revision, find(s.A.Status(), "db").Revision, "the resyncs have come to an end")
		succeeds(t, s.A, "start", "db")
		s.serves(s.A, lastWritten)
	})
}
