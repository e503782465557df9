package operate

import (
	"bytes"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	guests "holdfast/xen/testbed/memory"
)

// disklessGuest is db at level ha on a, whose disk there has failed.
type disklessGuest struct {
	*daemontest.Pool
	t       *testing.T
	failing atomic.Bool
	count   uint64 // in its memory
	stored  byte   // on its disk
}

func newDisklessGuest(t *testing.T) *disklessGuest {
	g := &disklessGuest{Pool: daemontest.Start(t), t: t}
	g.A.Devices = hookedDevices(func(string, int64) error {
		if g.failing.Load() {
			return syscall.EIO
		}
		return nil
	})
	restart(g.A)
	restart(g.B)
	time.Sleep(5 * time.Second)
	g.A.ProtectDisk("db", "ha", 4<<20)
	awaitRedundantOn(g.Pool, "db", "a")
	g.failing.Store(true)
	g.continuesOn(g.A)
	g.W.Await(stateOfVM("db", v1.VM_ONE_COPY, "a"))
	return g
}

// continuesOn checks that the guest has kept its memory and its last write, and writes again.
func (g *disklessGuest) continuesOn(m *daemontest.Member) {
	g.t.Helper()
	counted(g.t, g.Pool, &g.count)
	disk, err := daemontest.DialDisk(m.Disk("db"))
	require.NoError(g.t, err)
	defer disk.Close()
	block := make([]byte, 4096)
	require.NoError(g.t, disk.Read(1<<20, block))
	require.Equal(g.t, g.stored, block[0])
	g.stored++
	require.NoError(g.t, disk.Write(1<<20, bytes.Repeat([]byte{g.stored}, len(block))))
}

func TestGuestWithFailedDiskMigratesLive(t *testing.T) {
	for _, command := range []string{"migrate db", "migrate db --live", "maintain a", "maintain --until-boot"} {
		daemontest.RunVirtual(t, command, func(t *testing.T) {
			g := newDisklessGuest(t)
			require.Regexp(t, "db migrates live|These migrate live", succeeds(t, g.A, append(strings.Fields(command), "--dry-run")...))
			succeeds(t, g.A, strings.Fields(command)...)
			g.continuesOn(g.B)
		})
	}
}

func TestGuestWithFailedDiskSurvivesAFailedMigration(t *testing.T) {
	for _, step := range []guests.Operation{guests.Writing, guests.Configuring} {
		daemontest.RunVirtual(t, string(step), func(t *testing.T) {
			g := newDisklessGuest(t)
			g.B.Host.Fail(step, 1000)
			_, errs, code := holdfast(t, g.W.Socket, "migrate", "db")
			require.NotZero(t, code)
			require.Contains(t, errs, "runs on where it was")
			g.continuesOn(g.A)

			g.B.Host.Fail(step, 0)
			succeeds(t, g.W, "maintain", "a")
			g.continuesOn(g.B)

			g.failing.Store(false)
			g.W.Clear()
			succeeds(t, g.W, "resume", "a", "--move-back")
			g.continuesOn(g.A)
		})
	}
}

func TestGuestWithRedirectedNetworkMigratesLive(t *testing.T) {
	for _, command := range []string{"migrate db", "maintain a", "maintain --until-boot"} {
		daemontest.RunVirtual(t, command, func(t *testing.T) {
			p := daemontest.Start(t)
			protectOnA(p, "db", "ha", "")
			var count uint64
			counted(t, p, &count)
			p.A.Host.Unplug(true)
			p.W.AwaitToDo("GUEST_NETWORK_DOWN", "", "a")
			require.Regexp(t, "db migrates live|These migrate live", succeeds(t, p.A, append(strings.Fields(command), "--dry-run")...))
			succeeds(t, p.A, strings.Fields(command)...)
			counted(t, p, &count)
			require.Equal(t, "b", find(p.A.Status(), "db").RunsOn)
		})
	}
}
