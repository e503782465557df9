package operate

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

var guestsData, strangersData = blocks{"B": 8, "A": diskBlocks - 8}, blocks{"X": diskBlocks}

// withDaemonDown returns a guest that runs on b, after change has run while the daemon of a was down.
func withDaemonDown(t *testing.T, change func(*diskGuest)) *diskGuest {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	g.writes(g.A, "B", 4)
	succeeds(t, g.A, "migrate", "db")
	awaitRedundantDB(g.B)
	g.A.Stop()
	change(g)
	g.writes(g.B, "B", 8)
	g.A.Start()
	return g
}

// replace gives the name of a file to another one with other data.
func (g *diskGuest) replace(path string) {
	g.fill(path+".other", "X", diskBlocks)
	require.NoError(g.t, os.Rename(path+".other", path))
}

// loseClaims leaves a host as a release without claims does.
func (g *diskGuest) loseClaims(m *daemontest.Member) {
	require.NoError(g.t, os.Remove(filepath.Join(m.Copies("db"), "..", "..", "claims.json")))
}

func (g *diskGuest) awaitAdvice(code string) (item *v1.ToDo) {
	g.W.Await(func(s *v1.StatusResponse) bool {
		item = daemontest.FindToDo(s, code, "db", "")
		return !s.Redundant && item != nil
	})
	return item
}

func TestRenamedDeviceIsFollowed(t *testing.T) {
	rename := func(g *diskGuest) {
		require.NoError(g.t, os.Rename(g.image, g.image+".moved"))
		g.fill(g.image, "X", diskBlocks)
		g.image += ".moved"
	}
	for name, run := range map[string]func(*testing.T) *diskGuest{
		"while the daemon is down": func(t *testing.T) *diskGuest { return withDaemonDown(t, rename) },
		"while the VM is off": func(t *testing.T) *diskGuest {
			g := withDaemonDown(t, func(*diskGuest) {})
			awaitRedundantDB(g.B)
			succeeds(t, g.B, "stop", "db")
			rename(g)
			succeeds(t, g.B, "start", "db")
			return g
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := run(t)
			g.serves(g.B, guestsData)
			time.Sleep(3 * time.Second)
			require.Equal(t, strangersData, g.holds(g.A.Image("db")))
			require.Contains(t, succeeds(t, g.A, "events"), "is now "+g.image)
			require.Contains(t, isRefused(t, g.A, "protect", "web", "ha", "--from", configWithDisk(t, "web", g.image), "--boot"), "db has its disk")
			succeeds(t, g.A, "protect", "web", "ha", "--from", configWithDisk(t, "web", g.A.Image("db")), "--boot")
		})
	}
}

func TestDuplicateOfADeviceIsRecognizedByItsChecksums(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := withDaemonDown(t, func(g *diskGuest) {
			g.loseClaims(g.A)
			g.replace(g.image)
			g.fill(g.image, "A", diskBlocks)
			g.fill(g.image, "B", 4)
		})
		g.serves(g.B, guestsData)
		require.Empty(t, g.W.Status().ToDo)
	})
}

func TestUnrecognizedDeviceWaitsForAnOperator(t *testing.T) {
	for name, answer := range map[string]func(*testing.T, *diskGuest){
		"claim": func(t *testing.T, g *diskGuest) {
			g.fill(g.image+".small", "X", 1)
			for why, args := range map[string][]string{
				"absolute path":      {"db", "sdb", "--on", "a"},
				"no such file":       {"db", g.image + ".none", "--on", "a"},
				"the disk needs":     {"db", g.image + ".small", "--on", "a"},
				"no such disk":       {"db", g.image, "--on", "a", "--disk", "xvdz"},
				"Holdfast needs":     {"db", filepath.Join(g.A.Copies("db"), "marks"), "--on", "a"},
				"waits for a device": {"db", g.image, "--on", "b"},
			} {
				require.Contains(t, isRefused(t, g.W, append([]string{"claim", "--confirm", "db"}, args...)...), why)
			}
			require.Contains(t, succeeds(t, g.W, "claim", "db", g.image, "--on", "a", "--dry-run"), "LOST")
			time.Sleep(3 * time.Second)
			require.Equal(t, strangersData, g.holds(g.image))
			succeeds(t, g.W, "claim", "db", g.image, "--on", "a", "--confirm", "db")
			restart(g.A)
			g.serves(g.B, guestsData)
		},
		"unclaim": func(t *testing.T, g *diskGuest) {
			isRefused(t, g.W, "unclaim", "db", "--on", "b")
			isRefused(t, g.W, "unclaim", "web", "--on", "a")
			succeeds(t, g.W, "unclaim", "db", "--on", "a")
			g.image = filepath.Join(g.A.Copies("db"), "data")
			g.serves(g.B, guestsData)
			require.Equal(t, strangersData, g.holds(g.A.Image("db")))
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := withDaemonDown(t, func(g *diskGuest) { g.replace(g.image) })
			require.Contains(t, g.awaitAdvice("DEVICE_UNRECOGNIZED").Command, "holdfast claim db DEVICE --on a")
			time.Sleep(time.Minute)
			require.Len(t, g.W.Status().ToDo, 1)
			answer(t, g)
			require.Empty(t, g.W.Status().ToDo)
		})
	}
}

// No checksum vouches for what such a device has, but saving all of it could fill the folder for copies.
func TestResyncSavesNothingThatAnOperatorGaveUp(t *testing.T) {
	daemontest.RunVirtual(t, "with claim", func(t *testing.T) {
		g := withDaemonDown(t, func(g *diskGuest) { g.replace(g.image) })
		time.Sleep(time.Minute)
		succeeds(t, g.W, "claim", "db", g.image, "--on", "a", "--confirm", "db")
		restart(g.A)
		g.serves(g.B, guestsData)
		require.NoDirExists(t, g.A.Copies(".differing"))
	})
	daemontest.RunVirtual(t, "with keep-copy", func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		want := g.holds(g.copyOn(g.B))
		g.fill(g.image, "X", diskBlocks)
		g.awaitAdvice("DISK_CHANGED")
		succeeds(t, g.B, "keep-copy", "db", "--on", "b", "--confirm", "db")
		g.serves(g.B, want)
		require.NoDirExists(t, g.A.Copies(".differing"))
	})
	daemontest.RunVirtual(t, "with discard-copy", func(t *testing.T) {
		g := bootFromImageOfB(t, "ha")
		g.writes(g.B, "C", diskBlocks)
		g.A.PowerOn()
		awaitKept(g.W, "a")
		g.fill(g.image, "X", diskBlocks)
		succeeds(t, g.W, "discard-copy", "db", "--on", "a", "--confirm", "db")
		g.serves(g.B, blocks{"C": diskBlocks})
		require.NoDirExists(t, g.A.Copies(".differing"))
	})
}

func TestImageThatIsMovedIntoPlaceIsAChangeFromDom0(t *testing.T) {
	for _, on := range []string{"a", "b"} {
		daemontest.RunVirtual(t, "on "+on, func(t *testing.T) {
			g := stoppedGuest(t, "ha")
			m := map[string]*daemontest.Member{"a": g.A, "b": g.B}[on]
			g.replace(g.copyOn(m))
			require.Contains(t, g.awaitAdvice("DISK_CHANGED").Text, "keep-copy db --on "+on)
			succeeds(t, m, "keep-copy", "db", "--on", on, "--confirm", "db")
			g.serves(m, strangersData)
		})
	}
}

func TestFileInTheWayOfACopyStays(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := &diskGuest{Pool: daemontest.Start(t), t: t}
		g.image = g.A.Image("db")
		g.fill(g.image, "A", diskBlocks)
		require.NoError(t, os.MkdirAll(g.B.Copies("db"), 0o700))
		g.fill(g.copyOn(g.B), "X", diskBlocks)
		succeeds(t, g.A, "protect", "db", "ha", "--from", configWithDisk(t, "db", g.image), "--boot", "--when-ready", "--no-wait")
		require.Contains(t, g.awaitAdvice("COPY_UNUSABLE").Text, "is in the way")
		require.Equal(t, strangersData, g.holds(g.copyOn(g.B)))
		require.NoError(t, os.Rename(g.copyOn(g.B), g.image+".mine"))
		g.serves(g.A, blocks{"A": diskBlocks})
	})
}

// The daemon goes on with the file that it has open, so only the next baseline can notice.
func TestImageThatIsReplacedUnderARunningVMIsReported(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.replace(g.image)
		succeeds(t, g.A, "stop", "db")
		require.Contains(t, g.awaitAdvice("DISK_CHANGED").Text, "keep-copy db --on b")
		require.Equal(t, strangersData, g.holds(g.image))
	})
}

func TestStoppedVMIsGivenAnotherImage(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		old, before := g.image+".old", g.holds(g.image)
		require.NoError(t, os.Rename(g.image, old))
		g.fill(g.image, "X", diskBlocks)
		time.Sleep(3 * time.Second)
		require.Contains(t, succeeds(t, g.A, "keep-copy", "db", "--on", "a", "--dry-run"), "That copy is on "+old)
		succeeds(t, g.A, "claim", "db", g.image, "--on", "a", "--confirm", "db")
		succeeds(t, g.A, "keep-copy", "db", "--on", "a", "--confirm", "db")
		g.serves(g.A, strangersData)
		require.Equal(t, before, g.holds(old))
	})
}

func TestCopyWithoutItsDeviceCannotBeChosen(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		require.NoError(t, os.Remove(g.image))
		for _, command := range []string{"keep-copy", "force-start"} {
			require.Contains(t, isRefused(t, g.B, command, "db", "--on", "a", "--confirm", "db"), "holdfast claim db")
		}
	})
}

func TestNewDeviceOfAStoppedVMIsResynced(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		before := g.holds(g.image)
		require.NoError(t, os.Remove(g.image))
		g.image += ".blank"
		g.fill(g.image, "\x00", diskBlocks)
		succeeds(t, g.A, "claim", "db", g.image, "--on", "a", "--confirm", "db")
		require.Contains(t, g.awaitAdvice("COPY_UNUSABLE").Text, "Start the VM from its other copy")
		require.Contains(t, succeeds(t, g.A, "keep-copy", "db", "--on", "a", "--dry-run"), "REPLACED")
		require.Contains(t, isRefused(t, g.W, "forget", "db", "--confirm", "db"), "Start the VM once")
		succeeds(t, g.A, "start", "db")
		g.serves(g.B, before)
	})
}

// An override leaves a claim in doubt. Closing the copy must not end that if the device has other data by then.
func TestStopDoesNotConfirmAReusedDevice(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.B.Stop()
		g.W.Stop()
		g.A.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
		require.Contains(t, g.A.AwaitToDo("UNREACHABLE", "", "b").Text, "declare-dead b")
		succeeds(t, g.A, "declare-dead", "b", "--confirm", "b")
		g.B.Start()
		g.W.Start()
		awaitRedundantDB(g.A)
		g.fill(g.image, "X", diskBlocks)
		succeeds(t, g.A, "stop", "db")
		succeeds(t, g.A, "start", "db")
		require.Equal(t, "b", find(g.A.Status(), "db").RunsOn)
		awaitRedundantDB(g.A)
		require.Equal(t, blocks{"A": diskBlocks}, g.reads(g.B))
		require.Equal(t, strangersData, g.holds(g.image))
	})
}
