package operate

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// What the guest leaves, and what a backup has.
var (
	lastWritten = blocks{"B": 128, "A": diskBlocks - 128}
	restored    = blocks{"R": diskBlocks}
)

// stoppedGuest returns a guest that has written to its disk and is off.
func stoppedGuest(t *testing.T, level string) *diskGuest {
	g := newDiskGuest(t, daemontest.Start(t), level)
	g.writes(g.A, "B", 128)
	succeeds(t, g.W, "stop", "db")
	return g
}

// TestRestoreFromDom0: start notices a backup on either host's copy, and the operator keeps or discards it.
func TestRestoreFromDom0(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		level, changed, keep string
		want                 blocks
	}{
		{"ha", "a", "a", restored}, {"ha", "a", "b", lastWritten}, {"ha", "b", "b", restored}, {"ha", "b", "a", lastWritten}, {"ft", "b", "b", restored},
		{"ft", "a", "a", restored}, {"restart", "a", "a", restored},
	} {
		daemontest.RunVirtual(t, test.level+", changed on "+test.changed+", kept on "+test.keep, func(t *testing.T) {
			g := stoppedGuest(t, test.level)
			hosts := map[string]*daemontest.Member{"a": g.A, "b": g.B}
			g.fill(g.copyOn(hosts[test.changed]), "R", diskBlocks)

			why := isRefused(t, g.W, "start", "db")
			require.Contains(t, why, "The disk of db on "+test.changed+" was changed from dom0")
			require.Contains(t, why, `To keep the change: "holdfast keep-copy db --on `+test.changed)
			g.W.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").ChangedOn) > 0 })
			require.Contains(t, metricsOf(g.W), `holdfast_vm_changed_copies{pool="plant",vm="db"} 1`)

			succeeds(t, g.W, "keep-copy", "db", "--on", test.keep, "--confirm", "db")
			g.serves(hosts[test.keep], test.want)
			awaitEvent(t, g.W, "no longer needs a decision")
			for _, m := range hosts {
				require.NotRegexp(t, "A disk of db on . has failed|corrupt|cannot be trusted", succeeds(t, m, "events"), "the disk is not to blame")
			}
		})
	}
}

// TestRestoreWithoutDaemons: one block that the guest never wrote is changed while no daemon runs.
func TestRestoreWithoutDaemons(t *testing.T) { daemontest.Virtual(t, testRestoreWithoutDaemons) }

func testRestoreWithoutDaemons(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	succeeds(t, g.A, "stop", "db")
	g.A.PowerOff()
	g.B.PowerOff()
	g.fill(g.image, "R", 1)
	for _, m := range []*daemontest.Member{g.A, g.B} {
		m.Boot = "second"
		m.PowerOn()
	}
	hearsAll(g.B)
	require.Contains(t, isRefused(t, g.B, "start", "db"), "on a was changed")
	restart(g.A)
	require.Contains(t, isRefused(t, g.A, "start", "db"), "on a was changed")
	succeeds(t, g.A, "keep-copy", "db", "--on", "a", "--confirm", "db")
	g.serves(g.A, blocks{"R": 1, "A": diskBlocks - 1})
}

// TestRestoreAfterTheGuestPoweredOff: nobody has ordered a stop.
func TestRestoreAfterTheGuestPoweredOff(t *testing.T) {
	daemontest.Virtual(t, testRestoreAfterTheGuestPoweredOff)
}

func testRestoreAfterTheGuestPoweredOff(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	guest, err := g.A.Host.Find("db")
	require.NoError(t, err)
	require.NoError(t, guest.PowerOff())
	g.W.Await(func(s *v1.StatusResponse) bool {
		v := find(s, "db")
		return v.State == v1.VM_OFF && !v.Ending
	})
	g.fill(g.image, "R", diskBlocks)
	require.Contains(t, isRefused(t, g.W, "start", "db", "--no-wait"), "on a was changed")
	succeeds(t, g.W, "keep-copy", "db", "--on", "a", "--confirm", "db")
	g.serves(g.A, restored)
}

// TestRestoreAndAnUncheckedStart: a start that asks no host, as that of an earlier release, does not get the changed copy served.
func TestRestoreAndAnUncheckedStart(t *testing.T) {
	daemontest.Virtual(t, testRestoreAndAnUncheckedStart)
}

func testRestoreAndAnUncheckedStart(t *testing.T) {
	g := stoppedGuest(t, "ha")
	g.fill(g.image, "R", diskBlocks)
	answer, err := g.W.Daemon.Ask(t.Context(), model.Command{Kind: model.CommandStart, VM: g.number()})
	require.NoError(t, err)
	require.Equal(t, model.NoticeDone, answer.Kind)
	g.W.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").ChangedOn) > 0 })
	guest, err := g.A.Host.Find("db")
	require.NoError(t, err)
	require.Nil(t, guest)
	require.Equal(t, restored, g.holds(g.image))

	succeeds(t, g.W, "stop", "db", "--when-ready")
	succeeds(t, g.W, "keep-copy", "db", "--on", "a", "--confirm", "db", "--when-ready")
	g.serves(g.A, restored)
}

// TestKeepCopyWithoutAnAlarm: keep-copy also serves for a change that no check has found.
func TestKeepCopyWithoutAnAlarm(t *testing.T) { daemontest.Virtual(t, testKeepCopyWithoutAnAlarm) }

func testKeepCopyWithoutAnAlarm(t *testing.T) {
	g := stoppedGuest(t, "ha")
	succeeds(t, g.A, "keep-copy", "db", "--on", "b", "--confirm", "db")
	g.serves(g.B, lastWritten)
}

// TestRestoreByRename: the secondary's file is replaced, and not written to.
func TestRestoreByRename(t *testing.T) { daemontest.Virtual(t, testRestoreByRename) }

func testRestoreByRename(t *testing.T) {
	g := stoppedGuest(t, "ha")
	g.fill(g.copyOn(g.B)+".new", "R", diskBlocks)
	require.NoError(t, os.Rename(g.copyOn(g.B)+".new", g.copyOn(g.B)))
	isRefused(t, g.A, "start", "db")
	succeeds(t, g.A, "keep-copy", "db", "--on", "b", "--confirm", "db")
	g.serves(g.B, restored)
}

// TestRestoreOnAHostThatIsDown: start cannot ask that host. When it returns, no resync touches its copy until the operator has chosen.
func TestRestoreOnAHostThatIsDown(t *testing.T) {
	t.Parallel()
	for _, keep := range []string{"a", "b"} {
		daemontest.RunVirtual(t, "kept on "+keep, func(t *testing.T) {
			g := stoppedGuest(t, "ha")
			g.A.Stop()
			g.fill(g.image, "R", diskBlocks)
			succeeds(t, g.B, "start", "db", "--when-ready")
			g.B.Await(func(s *v1.StatusResponse) bool {
				v := find(s, "db")
				return v.RunsOn == "b" && v.State == v1.VM_ONE_COPY
			})
			g.writes(g.B, "C", 128)
			g.A.Start()
			g.W.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").ChangedOn) > 0 })
			require.Equal(t, v1.VM_ONE_COPY, find(g.W.Status(), "db").State)
			require.Contains(t, isRefused(t, g.W, "keep-copy", "db", "--on", "a", "--confirm", "db"), "Stop it first")
			require.Equal(t, restored, g.holds(g.image))

			on, want := g.B, blocks{"C": 128, "A": diskBlocks - 128}
			if keep == "a" {
				on, want = g.A, restored
				succeeds(t, g.W, "stop", "db")
			}
			succeeds(t, g.W, "keep-copy", "db", "--on", keep, "--confirm", "db")
			g.serves(on, want)
		})
	}
}

// TestUnchangedDiskStarts: reading a disk, restarting daemons and growing it are no changes.
func TestUnchangedDiskStarts(t *testing.T) { daemontest.Virtual(t, testUnchangedDiskStarts) }

func testUnchangedDiskStarts(t *testing.T) {
	g := stoppedGuest(t, "ha")
	require.Equal(t, lastWritten, g.holds(g.image))
	restart(g.A, g.B)
	succeeds(t, g.B, "start", "db")
	g.serves(g.A, lastWritten)

	succeeds(t, g.B, "stop", "db")
	require.NoError(t, os.Truncate(g.image, 2*diskBlocks*blockBytes))
	require.Contains(t, g.A.Grow("db", "", 0), "has the larger size")
	succeeds(t, g.B, "start", "db")
	g.A.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_REDUNDANT })
	require.Equal(t, lastWritten, g.reads(g.A))
	require.NotContains(t, succeeds(t, g.A, "events"), "changed from dom0")
}
