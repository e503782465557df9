package operate

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// What the guest has written in each history of splitBrain.
var (
	historyOfA = blocks{"X": 100, "A": diskBlocks - 100}
	historyOfB = blocks{"Y": 200, "A": diskBlocks - 200}
)

// splitBrain has a decide alone and write. While a is off, b and w form a majority that knows nothing of that, and the
// guest writes on b. Then a returns. The guest on b goes on, and the copy on a has diverged.
func splitBrain(t *testing.T) *diskGuest {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	for _, m := range []*daemontest.Member{g.B, g.W} {
		m.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	}
	g.W.PowerOff()
	g.B.PowerOff()
	g.A.Await(func(s *v1.StatusResponse) bool {
		return !slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name != "a" && m.State != v1.Member_SILENT })
	})
	succeeds(t, g.A, "declare-dead", "b", "--confirm", "b")
	g.writes(g.A, "X", 100)
	g.A.PowerOff()

	g.W.PowerOn()
	g.B.PowerOn()
	g.B.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	succeeds(t, g.B, "force-start", "db", "--on", "b", "--confirm", "db", "--when-ready") // or wait 30 s for a
	g.B.Await(runsOn("b"))
	g.writes(g.B, "Y", 200)

	g.A.PowerOn()
	g.keepsBoth()
	return g
}

// keepsBoth demands that every member comes to name the copy on a, and that both copies are as their histories left them.
func (g *diskGuest) keepsBoth() {
	g.t.Helper()
	for _, m := range []*daemontest.Member{g.A, g.B, g.W} {
		m.Await(func(s *v1.StatusResponse) bool {
			return s.Majority && slices.Equal(find(s, "db").DivergedOn, []string{"a"})
		})
	}
	require.Equal(g.t, historyOfA, g.holds(g.copyOn(g.A)))
	require.Equal(g.t, historyOfB, g.holds(g.copyOn(g.B)))
}

func TestSplitBrainDiscarded(t *testing.T) { daemontest.Virtual(t, testSplitBrainDiscarded) }

func testSplitBrainDiscarded(t *testing.T) {
	g := splitBrain(t)
	awaitEvent(t, g.W, "Split brain: the copy of db on a")
	out, _, code := holdfast(t, g.W.Socket, "status")
	require.Equal(t, exitRefused, code)
	require.Contains(t, out, "the copy on a is kept until you choose")
	require.Contains(t, out, "holdfast discard-copy db --on a")
	require.Contains(t, out, "holdfast force-start db --on a")
	require.Contains(t, metricsOf(g.W), `holdfast_vm_diverged_copies{pool="plant",vm="db"} 1`)

	restart(g.A)
	g.keepsBoth()
	require.Contains(t, isRefused(t, g.W, "discard-copy", "db", "--on", "b", "--confirm", "db"), "b has no diverged copy of db")
	require.Contains(t, isRefused(t, g.W, "discard-copy", "db", "--on", "w", "--confirm", "db"), `no host "w"`)
	require.Contains(t, isRefused(t, g.W, "forget", "db", "--confirm", "db"), "Split brain")
	_, _, code = holdfast(t, g.W.Socket, "discard-copy", "db", "--on", "a")
	require.Equal(t, exitUsage, code, "it was not confirmed")
	require.Contains(t, succeeds(t, g.A, "discard-copy", "db", "--on", "a", "--dry-run"), "LOST")
	g.keepsBoth()

	hearsAll(g.B)
	succeeds(t, g.B, "discard-copy", "db", "--on", "a", "--confirm", "db", "--when-ready")
	g.serves(g.B, historyOfB)
	g.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(find(s, "db").DivergedOn) == 0 })
}

func TestUnfinishedLeaveNamesADivergedCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := splitBrain(t)
		g.Join("c").PowerOff() // so the copy has nowhere to go
		awaitSilent(g.B, "c")
		_, said, code := holdfast(t, g.B.Socket, "leave", "a", "--within", "5s")
		require.Equal(t, exitUnfinished, code, said)
		require.Contains(t, said, "The diverged copy of db stays on a")
	})
}

// TestSplitBrainChosen: the operator goes on from the copy that was kept. Nothing of the other history remains.
func TestSplitBrainChosen(t *testing.T) { daemontest.Virtual(t, testSplitBrainChosen) }

func testSplitBrainChosen(t *testing.T) {
	g := splitBrain(t)
	succeeds(t, g.B, "stop", "db")
	succeeds(t, g.A, "force-start", "db", "--on", "a", "--confirm", "db", "--when-ready")
	g.serves(g.A, historyOfA)
	g.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(find(s, "db").DivergedOn) == 0 })
}

// The alarm that a has published outlives the choice, for good if a fails at once.
func TestChosenCopyIsNoLongerReportedAsDiverged(t *testing.T) {
	for name, fails := range map[string]bool{"its host runs on": false, "its host fails": true} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := splitBrain(t)
			succeeds(t, g.B, "stop", "db")
			succeeds(t, g.A, "force-start", "db", "--on", "a", "--confirm", "db", "--when-ready", "--no-wait")
			g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").RunsOn == "a" })
			if fails {
				g.A.PowerOff()
			}
			for range 30 {
				s := g.W.Status()
				require.Nil(t, daemontest.FindToDo(s, "SPLIT_BRAIN", "db", "a"))
				require.Empty(t, find(s, "db").DivergedOn)
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
}
