package operate

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// a fails while it copies to b, for the first time or again, and the operator tries to start the VM from what b has.
func TestPartialCopyIsNotStarted(t *testing.T) {
	for name, resync := range map[string]bool{"first copy": false, "resync": true} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := daemontest.Start(t)
			g := &diskGuest{Pool: p, t: t, image: p.A.Image("db")}
			g.fill(g.image, "A", 4*diskBlocks)
			protect := []string{"protect", "db", "ha", "--from", configWithDisk(t, "db", g.image), "--boot"}
			if resync {
				succeeds(t, p.A, append(protect, "--when-ready")...)
				p.B.PowerOff()
				g.writes(p.A, "B", 4*diskBlocks)
				p.LimitLinks(1000)
				p.B.PowerOn()
			} else {
				p.LimitLinks(1000)
				succeeds(t, p.A, append(protect, "--no-wait")...)
			}
			p.A.Await(func(s *v1.StatusResponse) bool { return find(s, "db").GetCopiedPercent() >= 20 })
			p.A.PowerOff()
			p.LimitLinks(0)
			want := g.holds(g.image)
			p.B.Stop()
			p.B.Start()
			time.Sleep(10 * time.Second)

			for _, at := range []*daemontest.Member{p.B, p.W} {
				require.Contains(t, isRefused(t, at, "force-start", "db", "--on", "b", "--dry-run"), "is incomplete")
				require.Contains(t, isRefused(t, at, "force-start", "db", "--on", "b", "--confirm", "db"), "is incomplete")
			}
			p.A.PowerOn()
			awaitRedundantDB(p.A)
			require.Equal(t, want, g.holds(g.image))
			require.Equal(t, want, g.holds(g.copyOn(p.B)))
		})
	}
}

// The only copy in sync has lost its file. The guest must not boot from a blank one, which would then overwrite the other copy.
func TestBlankCopyIsNotStarted(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.A.PowerOff()
		awaitGuestOn(g.B)
		g.B.PowerOff()
		require.NoError(t, os.Remove(g.copyOn(g.B)))
		g.A.PowerOn()
		g.B.PowerOn()
		awaitEvent(t, g.W, "force-start db --on a")
		require.Nil(t, g.B.Host.Guest("db"))
		isRefused(t, g.W, "force-start", "db", "--on", "b", "--confirm", "db")
		succeeds(t, g.W, "force-start", "db", "--on", "a", "--confirm", "db")
		g.serves(g.A, blocks{"A": diskBlocks})
	})
}

// A member that is well has a whole copy, but is no home of the VM, and has no recovery point in the new direction.
func TestWholeCopyCanBeStarted(t *testing.T) {
	starts := func(s twoSites, on *daemontest.Member, want blocks) {
		time.Sleep(10 * time.Second)
		succeeds(s.t, on, "force-start", "db", "--on", on.Name(), "--confirm", "db")
		awaitGuestOn(on)
		require.Equal(s.t, want, s.holds(s.copyOn(on)))
	}
	daemontest.RunVirtual(t, "after a fail-back", func(t *testing.T) {
		s := newTwoSites(t)
		s.loseSite()
		s.writes(s.C, "B", 128)
		s.regainSite()
		succeeds(t, s.C, "fail-back", "db", "--when-ready", "--no-wait")
		for find(s.W.Status(), "db").RunsOn != "a" {
			time.Sleep(time.Millisecond)
		}
		s.A.PowerOff()
		starts(s, s.C, lastWritten)
	})
	for _, former := range []string{"a", "b"} {
		daemontest.RunVirtual(t, "after a fail-over, on "+former, func(t *testing.T) {
			s := newTwoSites(t)
			s.loseSite()
			on := map[string]*daemontest.Member{"a": s.A, "b": s.B}[former]
			s.writes(s.C, "C", diskBlocks)
			succeeds(t, s.C, "recovery", "add", "db", "--bandwidth", "64kbit", "--no-wait") // so that no point is complete
			s.A.PowerOn()
			s.B.PowerOn()
			on.Await(func(s *v1.StatusResponse) bool { return s.Majority && find(s, "db").RunsOn == "c" })
			time.Sleep(5 * time.Second)
			s.C.PowerOff()
			time.Sleep(10 * time.Second)
			starts(s, on, s.holds(s.copyOn(on)))
			s.C.PowerOn()
			awaitRedundantDB(on)
			awaitRecovery(on, v1.Recovery_ON_TARGET)
		})
	}
	daemontest.RunVirtual(t, "after a split brain between the sites", func(t *testing.T) {
		s := newTwoSites(t)
		s.W.PowerOff()
		s.loseSite()
		s.writes(s.C, "C", 1)
		s.C.Stop() // the link between the sites is still down
		for _, m := range []*daemontest.Member{s.A, s.B, s.W} {
			m.PowerOn()
		}
		awaitRedundantDB(s.A)
		s.writes(s.A, "B", 128)
		s.C.Start()
		s.C.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").DivergedOn) > 0 })
		require.Contains(t, isRefused(t, s.C, "force-start", "db", "--on", "a", "--confirm", "db"), "Stop it first")
		succeeds(t, s.C, "stop", "db")
		starts(s, s.A, lastWritten)
	})
}

// The first opening on b fails when the blank file exists already, as after a power cut.
func TestInterruptedCreationLeavesNoWholeCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		g := &diskGuest{Pool: p, t: t, image: p.A.Image("db")}
		g.fill(g.image, "A", diskBlocks)
		require.NoError(t, os.MkdirAll(p.B.Copies("db/sums"), 0o700))
		succeeds(t, p.A, "protect", "db", "ha", "--from", configWithDisk(t, "db", g.image), "--boot", "--no-wait")
		time.Sleep(5 * time.Second)
		require.FileExists(t, g.copyOn(p.B))
		require.Contains(t, isRefused(t, p.W, "force-start", "db", "--on", "b", "--dry-run"), "is incomplete")
		require.NoError(t, os.Remove(p.B.Copies("db/sums")))
		awaitRedundantDB(p.A)
		require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.copyOn(p.B)))
	})
}

// The only copy in sync has lost one of its disks. Nothing is started or changed until that is back, or the other copy is chosen.
func TestCopyWithoutOneOfItsDisksIsNotStarted(t *testing.T) {
	for name, putBack := range map[string]bool{"it is put back": true, "the other copy is chosen": false} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			p := daemontest.Start(t)
			p.A.ProtectDisk("db", "ha", diskBlocks*blockBytes, diskBlocks*blockBytes)
			g, file := &diskGuest{Pool: p, t: t}, p.B.Copies("db/data-xvdb")
			awaitRedundantDB(p.A)
			g.writesDisk(p.A, "xvdb", "D")
			want := g.holds(file)
			p.A.PowerOff()
			awaitGuestOn(p.B)
			p.B.PowerOff()
			require.NoError(t, os.Rename(file, file+".away"))
			p.A.PowerOn()
			p.B.PowerOn()
			time.Sleep(20 * time.Second)
			require.Nil(t, p.B.Host.Guest("db"))
			require.Contains(t, strings.Join(p.B.Status().ToDo, "\n"), "data-xvdb is missing")
			if putBack {
				require.NoError(t, os.Rename(file+".away", file))
			} else {
				succeeds(t, p.W, "force-start", "db", "--on", "a", "--confirm", "db")
			}
			awaitRedundantDB(p.A)
			require.Equal(t, want, g.holds(file))
			require.Equal(t, want, g.holds(p.A.Image("db/xvdb")))
		})
	}
}
