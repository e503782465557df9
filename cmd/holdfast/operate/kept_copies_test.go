package operate

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// The recovery host is out of reach while something happens to web, a VM without a recovery copy. Then the site loses its power, and
// the operator overrides the quorum on the recovery host, whose log is old. The site returns.
func TestOverrideLeavesOtherVMsTheirNewerData(t *testing.T) {
	for name, happen := range map[string]func(twoSites) (runsOn *daemontest.Member){
		"web fails over": func(s twoSites) *daemontest.Member {
			s.A.PowerOff()
			return s.B
		},
		"web was off during the upgrade, and fails over": func(s twoSites) *daemontest.Member {
			s.C.Start()
			succeeds(s.t, s.A, "stop", "web")
			for _, m := range []*daemontest.Member{s.A, s.B} {
				m.Stop()
				require.NoError(s.t, os.Remove(filepath.Join(m.Copies("web"), "record")))
				m.Start()
				time.Sleep(10 * time.Second)
			}
			succeeds(s.t, s.A, "start", "web")
			time.Sleep(10 * time.Second)
			s.C.Stop()
			s.A.PowerOff()
			return s.B
		},
		"web grows": func(s twoSites) *daemontest.Member {
			require.NoError(s.t, os.Truncate(s.A.Image("web"), 2*diskBlocks*blockBytes))
			succeeds(s.t, s.A, "grow", "web")
			return s.A
		},
	} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			s := newTwoSites(t)
			succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
			s.fill(s.A.Image("web"), "A", diskBlocks)
			succeeds(t, s.A, "protect", "web", "ha", "--second", "b", "--from", configWithDisk(t, "web", s.A.Image("web")), "--boot", "--when-ready")
			time.Sleep(3 * time.Second)
			s.C.Stop()
			host := happen(s)
			time.Sleep(10 * time.Second)
			c, err := daemontest.DialDisk(host.Disk("web"))
			require.NoError(t, err)
			require.NoError(t, errors.Join(c.Write(0, bytes.Repeat([]byte("B"), 128*blockBytes)), c.Flush(), c.Close()))
			site := []*daemontest.Member{s.B, s.A, s.W}
			for _, m := range site {
				m.PowerOff()
			}

			s.C.Start()
			time.Sleep(10 * time.Second)
			succeeds(t, s.C, "declare-dead", "a", "--confirm", "a")
			succeeds(t, s.C, "fail-over", "db", "--confirm", "db")
			for _, m := range site {
				m.PowerOn()
			}
			time.Sleep(10 * time.Second)
			s.W.Await(func(s *v1.StatusResponse) bool { return find(s, "web").State == v1.VM_REDUNDANT })
			require.NotNil(t, host.Host.Guest("web"), "it runs from the newer copy")
			for _, path := range []string{s.A.Image("web"), filepath.Join(s.B.Copies("web"), "data")} {
				require.Equal(t, 128, s.holds(path)["B"], path)
			}
		})
	}
}

// overrideForgetsThatBWasReplaced has d take the place of b, and then the log of c win, which knows nothing of that. The guest writes to
// some blocks before the replacement and to some after it. Only c is left running.
func overrideForgetsThatBWasReplaced(s twoSites, before, after int) (d *daemontest.Member) {
	t := s.t
	d = s.Join("d")
	hearsAll(d)
	time.Sleep(3 * time.Second)
	s.C.Stop()
	s.B.PowerOff()
	time.Sleep(5 * time.Second)
	if before > 0 {
		s.writes(s.A, "B", before)
	}
	succeeds(t, s.A, "move-copy", "db", "--from", "b", "--to", "d", "--when-ready")
	awaitRedundantDB(s.A)
	if after > 0 {
		s.writes(s.A, "B", after)
	}
	for _, m := range []*daemontest.Member{s.A, d, s.W} {
		m.PowerOff()
	}
	s.C.Start()
	time.Sleep(10 * time.Second)
	succeeds(t, s.C, "declare-dead", "a", "--confirm", "a")
	return d
}

// The write intent of a was cleared when d was attached, so it does not say what b lacks.
func TestFormerHomeThatAnOverrideBringsBackIsFullyResynced(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		d := overrideForgetsThatBWasReplaced(s, diskBlocks, 0)
		for _, m := range []*daemontest.Member{s.A, d, s.W, s.B} { // b last, or it might hear that it was replaced
			m.PowerOn()
			time.Sleep(5 * time.Second)
		}
		awaitRedundantDB(s.A)
		require.Equal(t, blocks{"B": diskBlocks}, s.holds(s.copyOn(s.B)))
	})
}

// a never wrote alone, and still has writes that b lacks.
func TestWritesWithAnotherPartnerAreKeptAfterAnOverride(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		overrideForgetsThatBWasReplaced(s, 0, diskBlocks)
		s.B.PowerOn()
		s.W.PowerOn()
		awaitGuestOn(s.B)
		s.writes(s.B, "C", 1)
		s.A.PowerOn()
		time.Sleep(10 * time.Second)
		require.Equal(t, blocks{"B": diskBlocks}, s.holds(s.copyOn(s.A)))
		require.Equal(t, []string{"a"}, find(s.B.Status(), "db").DivergedOn)
	})
}

// reinstalledWithTheOnlyCopy returns a new member with the disks.folder of b, whose system disk died when it had the only current copy.
func reinstalledWithTheOnlyCopy(t *testing.T, dropRecord bool) (*diskGuest, *daemontest.Member) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	g.A.PowerOff()
	awaitGuestOn(g.B)
	g.writes(g.B, "B", diskBlocks)
	g.B.PowerOff()
	g.A.PowerOn()
	g.A.Await(func(s *v1.StatusResponse) bool { return s.Majority && find(s, "db").RunsOn == "b" })

	again := g.Join("b2")
	again.Stop()
	require.NoError(t, os.CopyFS(filepath.Dir(again.Copies("db")), os.DirFS(filepath.Dir(g.B.Copies("db")))))
	if dropRecord {
		require.NoError(t, os.Remove(filepath.Join(again.Copies("db"), "record")))
	}
	again.Start()
	g.W.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").DivergedOn) > 0 })
	require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(again)))
	return g, again
}

func TestReinstalledHostKeepsTheOnlyCopy(t *testing.T) {
	for name, dropRecord := range map[string]bool{"with its record": false, "made by a release without records": true} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g, again := reinstalledWithTheOnlyCopy(t, dropRecord)
			out, _, _ := holdfast(t, g.W.Socket, "status")
			require.Contains(t, out, "holdfast force-start db --on b2")
			succeeds(t, g.W, "force-start", "db", "--on", "b2", "--confirm", "db")
			g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_REDUNDANT })
			require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(again)))
			require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.image))
		})
	}
}

// a has died just after the pool added db, so its files still count as an unfinished import.
func TestReinstalledHostKeepsTheDisksThatItCreated(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		g.writes(g.A, "B", diskBlocks)
		g.A.PowerOff()
		awaitGuestOn(g.B)
		again := g.Join("a2")
		again.Stop()
		folder := again.Copies(filepath.Join(".imported", filepath.Base(filepath.Dir(g.image))))
		require.NoError(t, os.CopyFS(folder, os.DirFS(filepath.Dir(g.image))))
		require.NoError(t, os.WriteFile(filepath.Join(folder, "submitted"), nil, 0o600))
		again.Start()
		g.W.Await(func(*v1.StatusResponse) bool { return !slices.Contains(importedFiles(t, again), "submitted") })
		require.Equal(t, blocks{"B": diskBlocks}, g.holds(filepath.Join(folder, "xvda.raw")))

		succeeds(t, g.B, "leave", "a", "--when-ready")
		g.B.Await(isRedundant)
		succeeds(t, g.B, "stop", "db")
		require.Contains(t, succeeds(t, g.B, "delete", "db", "--confirm", "db", "--when-ready"), "Not deleted: "+folder+" on a2")
	})
}

// The operator starts the older copy, and so accepts a loss. The kept copy still needs a word of its own.
func TestKeptCopyIsDeletedOnlyByName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, again := reinstalledWithTheOnlyCopy(t, false)
		succeeds(t, g.W, "force-start", "db", "--on", "a", "--confirm", "db")
		again.Stop()
		again.Start()
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"b2"}, find(g.W.Status(), "db").DivergedOn)
		require.FileExists(t, g.copyOn(again))

		succeeds(t, g.W, "discard-copy", "db", "--on", "b2", "--confirm", "db")
		g.W.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").DivergedOn) == 0 })
		require.NoDirExists(t, again.Copies("db"))
	})
}

// Its to-do goes with the host.
func TestLeaveNamesADivergedCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, again := reinstalledWithTheOnlyCopy(t, false)
		const warning = "The diverged copy of db stays on b2"
		require.Contains(t, succeeds(t, g.W, "leave", "b2", "--dry-run"), warning)
		require.Contains(t, succeeds(t, g.W, "leave", "b2"), warning)
		require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(again)))
	})
}

// A pool of the same name had a VM of the same name on this machine.
func TestCopyOfAnotherPoolIsNotOverwritten(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		earlier := stoppedGuest(t, "ha")
		for _, m := range []*daemontest.Member{earlier.A, earlier.B, earlier.W} {
			m.PowerOff()
		}
		p := daemontest.Start(t)
		require.NoError(t, os.CopyFS(p.B.Copies("db"), os.DirFS(earlier.B.Copies("db"))))
		g := &diskGuest{Pool: p, t: t, image: p.A.Image("db")}
		g.fill(g.image, "N", diskBlocks)
		succeeds(t, p.A, "protect", "db", "ha", "--from", configWithDisk(t, "db", g.image), "--boot", "--no-wait")
		p.W.Await(func(s *v1.StatusResponse) bool { return len(find(s, "db").GetDivergedOn()) > 0 })
		require.Equal(t, lastWritten, g.holds(g.copyOn(p.B)))

		succeeds(t, p.W, "discard-copy", "db", "--on", "b", "--confirm", "db")
		awaitRedundantDB(p.A)
		require.Equal(t, blocks{"N": diskBlocks}, g.holds(g.copyOn(p.B)))
	})
}

// A VM has the number of a forgotten one, and has failed over. The file that tells its copy from the forgotten VM's is damaged.
func TestLiveCopyIsNotReleasedForAForgottenVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "stop", "db")
		forgotten := s.number()
		succeeds(t, s.A, "forget", "db", "--confirm", "db")
		restart(s.A)
		hearsAll(s.A)
		succeeds(t, s.A, "protect", "db", "ha", "--second", "b", "--from", s.config, "--boot", "--when-ready")
		s.loseSite()
		require.Equal(t, forgotten, s.number())
		s.writes(s.C, "B", 128)

		for range 2 { // the first opening replaces the damaged file
			s.C.PowerOff()
			f, err := os.OpenFile(filepath.Join(s.C.Copies("db"), "recovery"), os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = f.WriteAt([]byte("?"), 30)
			require.NoError(t, errors.Join(err, f.Close()))
			s.C.PowerOn()
			awaitGuestOn(s.C)
			require.Equal(t, lastWritten, s.holds(s.copyOn(s.C)))
		}
		require.NoDirExists(t, s.C.Copies("db.released"))
	})
}

// The file with the durability counter of db.new must not be the temporary file for that of db.
func TestVMsDoNotShareFiles(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		for _, name := range []string{"db.new", "db"} {
			p.A.ProtectDisk(name, "ha", 1<<20)
			time.Sleep(3 * time.Second)
			c, err := daemontest.DialDisk(p.A.Disk(name))
			require.NoError(t, err)
			require.NoError(t, errors.Join(c.Write(0, bytes.Repeat([]byte("B"), blockBytes)), c.Flush(), c.Close()))
			time.Sleep(3 * time.Second)
		}
		require.Len(t, filesIn(t, filepath.Dir(p.A.Image("db")), "promises-*"), 2)
		for _, name := range []string{"db.released", "db.released-2", "db.removed"} {
			require.Contains(t, isRefused(t, p.A, "protect", name, "ha", "--from", configWithDisk(t, name, p.A.Image(name)), "--boot"), "folders")
		}
	})
}

// The VM had a second home at the recovery site, with branches of its history that no recovery point needed.
func TestFailBackLeavesNoLeftover(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		d := s.JoinRemote("d")
		hearsAll(d)
		s.loseSite()
		s.regainSite()
		succeeds(t, s.C, "move-copy", "db", "--from", "c", "--to", "d", "--when-ready")
		awaitRedundantDB(s.C)
		s.writes(s.C, "B", 1)
		time.Sleep(time.Second)
		d.Stop()
		time.Sleep(5 * time.Second)
		d.Start()
		awaitRedundantDB(s.C)
		succeeds(t, s.C, "fail-back", "db", "--when-ready")
		time.Sleep(10 * time.Second)
		require.Empty(t, find(s.A.Status(), "db").DivergedOn)
		require.NoDirExists(t, d.Copies("db"))
	})
}

// The recovery copy has writes that a made alone, so its record must have their branch.
func TestRecoveryCopyFollowsTheHistory(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		s.B.Stop()
		s.writes(s.A, "B", 1)
		awaitCompleteUntil(s.C, time.Now().Add(time.Second))
		branches := func(m *daemontest.Member) (most int) {
			text, err := os.ReadFile(filepath.Join(m.Copies("db"), "record"))
			require.NoError(t, err)
			for slot := range slices.Chunk(text, len(text)/2) {
				most = max(most, bytes.Count(slot, []byte("generation")))
			}
			return most
		}
		const want = 3 // a began alone, was joined by b, and went on alone
		require.Equal(t, want, branches(s.A))
		require.Equal(t, want, branches(s.C))
	})
}
