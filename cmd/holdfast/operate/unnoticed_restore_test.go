package operate

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// countTime is enough for the homes to record their progress after a write.
const countTime = 3 * time.Second

// imageOfRunning is like imageOf, but the host stays in sync.
func (g *diskGuest) imageOfRunning(m *daemontest.Member) *daemontest.Member {
	time.Sleep(countTime)
	synctest.Wait()
	return g.Clone(m)
}

// awaitKept waits until a member has a to-do about the diverged copy of db on a host.
func awaitKept(at *daemontest.Member, host string) {
	at.Await(func(s *v1.StatusResponse) bool {
		return slices.Contains(find(s, "db").DivergedOn, host) && daemontest.FindToDo(s, "SPLIT_BRAIN", "db", host) != nil
	})
}

// bootFromImageOfB has db boot on b without the writes that a has, because no member that is up remembers b's newer state.
func bootFromImageOfB(t *testing.T, level string) *diskGuest {
	g := newDiskGuest(t, daemontest.Start(t), level)
	g.serves(g.A, blocks{"A": diskBlocks})
	g.W.PowerOff()
	restored := g.imageOfRunning(g.B)
	g.writes(g.A, "B", 10)
	time.Sleep(countTime)
	g.A.PowerOff()
	g.B.PowerOff()

	g.B = restored
	g.B.Start()
	g.W.PowerOn()
	g.B.Await(runsOn("b"))
	require.Equal(t, blocks{"A": diskBlocks}, g.reads(g.B))
	return g
}

func TestUnnoticedRestoreKeepsTheNewerCopy(t *testing.T) {
	newer := blocks{"B": 10, "A": diskBlocks - 10}
	daemontest.RunVirtual(t, "it is discarded", func(t *testing.T) {
		g := bootFromImageOfB(t, "ha")
		g.A.PowerOn()
		awaitKept(g.W, "a")
		require.Equal(t, newer, g.holds(g.copyOn(g.A)))
		succeeds(t, g.W, "discard-copy", "db", "--on", "a", "--confirm", "db")
		g.serves(g.B, blocks{"A": diskBlocks})
	})
	daemontest.RunVirtual(t, "it is chosen", func(t *testing.T) {
		g := bootFromImageOfB(t, "ft")
		g.writes(g.B, "C", 20)
		g.A.PowerOn()
		awaitKept(g.W, "a")
		succeeds(t, g.W, "stop", "db")
		succeeds(t, g.W, "force-start", "db", "--on", "a", "--confirm", "db", "--when-ready")
		g.serves(g.A, newer)
	})
}

// plantMarker changes the last block of a file, to which no guest writes. It stays as long as no resync copies more than the write intent.
func (g *diskGuest) plantMarker(path string) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(g.t, err)
	_, err = f.WriteAt(bytes.Repeat([]byte("M"), blockBytes), (diskBlocks-1)*blockBytes)
	require.NoError(g.t, err)
	require.NoError(g.t, f.Close())
}

// TestPowerCutsNeedNoOperator cuts the power at each stage of a count. TestSiteLoss has the same for a fail-back.
func TestPowerCutsNeedNoOperator(t *testing.T) {
	for _, level := range []string{"ha", "ft"} {
		for _, lost := range []string{"primary", "secondary", "both"} {
			daemontest.RunVirtual(t, level+" "+lost, func(t *testing.T) { testPowerCuts(t, level, lost) })
		}
	}
}

func testPowerCuts(t *testing.T, level, lost string) {
	const linkDelay = 10 * time.Millisecond
	p := daemontest.Start(t)
	p.A.Scrub, p.B.Scrub = 24*time.Hour, 24*time.Hour // it would repair the marker
	restart(p.A, p.B)
	g := newDiskGuest(t, p, level)
	time.Sleep(2 * time.Minute) // the write intent forgets the first copy
	p.DelayLinks(linkDelay)
	for _, after := range []time.Duration{0, time.Second - linkDelay*3/2, time.Second - linkDelay/2, countTime} {
		primary, second := g.A, g.B
		if find(g.W.Status(), "db").RunsOn == "b" {
			primary, second = g.B, g.A
		}
		time.Sleep(countTime)
		g.writes(primary, "B", 10)
		time.Sleep(after)
		off := map[string][]*daemontest.Member{"primary": {primary}, "secondary": {second}, "both": {primary, second}}[lost]
		for _, m := range off {
			m.PowerOff()
		}
		g.plantMarker(g.copyOn(off[0]))
		time.Sleep(5 * time.Second)
		for _, m := range off {
			m.PowerOn()
		}
		awaitRedundantDB(g.W)
		require.Equal(t, blocks{"B": 10, "M": 1, "A": diskBlocks - 11}, g.holds(g.copyOn(off[0])))
	}
}

// TestGuestDoesNotWaitForTheCount: both hosts take seconds to write their records, and a guest that flushes all the time does not notice.
func TestGuestDoesNotWaitForTheCount(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const recordTime, guestTime, pause = 2 * time.Second, 20 * time.Second, 50 * time.Millisecond
		var slow atomic.Bool
		var records atomic.Int64
		p := daemontest.Start(t)
		for _, m := range []*daemontest.Member{p.A, p.B} {
			m.Devices = hookedDevices(func(path string, _ int64) error {
				if filepath.Base(path) == "record" && slow.Load() {
					records.Add(1)
					time.Sleep(recordTime)
				}
				return nil
			})
			restart(m)
		}
		g := newDiskGuest(t, p, "ha")
		g.serves(g.A, blocks{"A": diskBlocks})
		slow.Store(true)
		for began := time.Now(); time.Since(began) < guestTime; time.Sleep(pause) {
			asked := time.Now()
			g.writes(g.A, "B", 1)
			require.Less(t, time.Since(asked), pause)
		}
		require.Greater(t, records.Load(), int64(3), "the hosts have not counted")

		time.Sleep(guestTime)
		idle := records.Load()
		time.Sleep(guestTime)
		require.Equal(t, idle, records.Load(), "the records of an idle guest are written")
	})
}
