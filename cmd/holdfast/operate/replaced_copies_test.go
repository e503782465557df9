package operate

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// newCreatedGuest returns db, which was created on b and has written to its disk.
func newCreatedGuest(t *testing.T, level string) *disklessGuest {
	g := &disklessGuest{Pool: daemontest.Start(t), t: t}
	g.B.Devices = hookedDevices(func(string, int64) error {
		if g.failing.Load() {
			return syscall.EIO
		}
		return nil
	})
	restart(g.B)
	succeeds(t, g.B, "create", "db", "--disk", "4M", "--memory", "64M", "--level", level, "--on", "b", "--when-ready")
	awaitRedundantOn(g.Pool, "db", "b")
	g.continuesOn(g.B)
	return g
}

func emptyCopies(t *testing.T, m *daemontest.Member) {
	require.NoError(t, os.RemoveAll(m.Copies("")))
	require.NoError(t, os.Mkdir(m.Copies(""), 0o700))
}

// replaceCopies gives a host an empty file system for copies while its daemon is down.
func replaceCopies(t *testing.T, m *daemontest.Member) {
	m.Stop()
	emptyCopies(t, m)
	m.Start()
}

// takeCopiesAway gives a host that is off an empty file system for copies, until putBack restarts its daemon with the right one.
func takeCopiesAway(t *testing.T, m *daemontest.Member) (putBack func()) {
	away := filepath.Join(t.TempDir(), "away")
	require.NoError(t, os.Rename(m.Copies(""), away))
	require.NoError(t, os.Mkdir(m.Copies(""), 0o700))
	return func() {
		m.Stop()
		require.NoError(t, os.RemoveAll(m.Copies("")))
		require.NoError(t, os.Rename(away, m.Copies("")))
		m.Start()
	}
}

// awaitNewCopy waits until b has a copy in ordinary files, and nothing is left to do.
func (g *disklessGuest) awaitNewCopy() {
	g.B.Await(func(s *v1.StatusResponse) bool {
		_, err := os.Stat(filepath.Join(g.B.Copies("db"), "data"))
		return err == nil && s.Redundant && len(s.ToDo) == 0
	})
}

func TestCreatedVMIsCopiedAnewToAReplacedDisk(t *testing.T) {
	daemontest.RunVirtual(t, "it runs there", func(t *testing.T) {
		g := newCreatedGuest(t, "ha")
		g.failing.Store(true)
		g.continuesOn(g.B)
		g.W.Await(stateOfVM("db", v1.VM_ONE_COPY, "b"))
		emptyCopies(t, g.B)
		g.failing.Store(false)
		g.continuesOn(g.B)
		g.awaitNewCopy()
		g.A.PowerOff()
		g.B.Await(stateOfVM("db", v1.VM_ONE_COPY, "b"))
		g.continuesOn(g.B)
	})
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, "it runs on its other host at "+level, func(t *testing.T) {
			g := newCreatedGuest(t, level)
			succeeds(t, g.B, "migrate", "db", "--when-ready")
			awaitRedundantOn(g.Pool, "db", "a")
			replaceCopies(t, g.B)
			g.continuesOn(g.A)
			g.awaitNewCopy()
			succeeds(t, g.B, "migrate", "db", "--when-ready")
			g.continuesOn(g.B)
		})
	}
	daemontest.RunVirtual(t, "it is off", func(t *testing.T) {
		g := newCreatedGuest(t, "ha")
		succeeds(t, g.B, "stop", "db")
		replaceCopies(t, g.B)
		time.Sleep(settleTime)
		succeeds(t, g.A, "start", "db", "--when-ready")
		g.awaitNewCopy()
		g.A.PowerOff()
		g.B.Await(stateOfVM("db", v1.VM_ONE_COPY, "b"))
		g.count = 0
		g.continuesOn(g.B)
	})
}

// Without its other copy, the file is all that the VM has, and an operator may still bring it back.
func TestOnlyCopyOfACreatedVMIsWaitedFor(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newCreatedGuest(t, "ha")
		g.A.PowerOff()
		g.B.Await(stateOfVM("db", v1.VM_ONE_COPY, "b"))
		g.continuesOn(g.B)
		g.B.PowerOff()
		putBack := takeCopiesAway(t, g.B)
		g.A.PowerOn()
		g.B.PowerOn()
		time.Sleep(settleTime)
		assert.NoFileExists(t, filepath.Join(g.B.Copies("db"), "data"))

		putBack()
		awaitRedundantOn(g.Pool, "db", "b")
		g.count = 0
		g.continuesOn(g.B)
	})
}

func TestOutdatedCopyOfACreatedVMIsWaitedForWithoutASource(t *testing.T) {
	for name, sourceReturns := range map[string]bool{"the other host is off": false, "the other copy is gone too": true} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := newCreatedGuest(t, "ha")
			g.B.PowerOff()
			g.A.Await(stateOfVM("db", v1.VM_ONE_COPY, "a"))
			g.A.PowerOff()
			putBack := takeCopiesAway(t, g.B)
			if sourceReturns {
				emptyCopies(t, g.A)
				g.A.PowerOn()
			}
			g.B.PowerOn()
			g.B.Await(func(s *v1.StatusResponse) bool { return s.Majority })
			time.Sleep(settleTime)

			putBack()
			succeeds(t, g.B, "force-start", "db", "--on", "b", "--confirm", "db", "--when-ready")
			g.B.Await(func(s *v1.StatusResponse) bool {
				return find(s, "db").RunsOn == "b" && find(s, "db").State != v1.VM_STARTING
			})
			g.count = 0
			g.continuesOn(g.B)
		})
	}
}
