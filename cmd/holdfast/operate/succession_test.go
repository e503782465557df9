package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func setSite(t *testing.T, at *daemontest.Member, site string, hosts ...string) {
	for _, host := range hosts {
		succeeds(t, at, "set", host, "site="+site)
	}
}

// loseSiteWith also takes down some spare hosts, which return once db runs on c.
func (s twoSites) loseSiteWith(spares ...*daemontest.Member) {
	for _, m := range spares {
		hearsAll(m)
	}
	for _, m := range spares {
		m.PowerOff()
	}
	s.loseSite()
	awaitGuestOn(s.C)
	for _, m := range spares {
		m.PowerOn()
		m.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	}
}

func TestLeaveSaysHowToReplaceARecoveryHost(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c", "--bridge", "xenbr0=br1")
		said := agrees(t, s.A, exitRefused, "leave", "c")
		require.Contains(t, said, "holdfast recovery remove db")
		require.Contains(t, said, "Next:  holdfast invite host NAME")

		hearsAll(s.JoinRemote("d"))
		setSite(t, s.A, "west", "c", "d")
		require.Contains(t, agrees(t, s.A, exitRefused, "leave", "c"), "Next:  holdfast recovery add db --on HOST --bridge")
		require.Equal(t, "c", find(s.A.Status(), "db").RecoveryCopy)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "d", "--bridge", "xenbr0=br1")
		succeeds(t, s.A, "leave", "c")
	})
}

func TestLeaveHandsARecoveryCopyToAHostOfItsSite(t *testing.T) {
	for name, dead := range map[string]bool{"retired": false, "dead": true} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			s := newTwoSites(t)
			succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
			hearsAll(s.Join("near"))
			d, repair := joinUnwritable(s.Pool, "d")
			setSite(t, s.A, "west", "c", "d")
			if dead {
				s.C.PowerOff()
				awaitSilent(s.A, "c")
			}
			require.Contains(t, succeeds(t, s.A, "leave", "c", "--dry-run"), "d takes its place for db.")
			require.Equal(t, "c", find(s.A.Status(), "db").RecoveryCopy)

			succeeds(t, s.A, "leave", "c", "--no-wait")
			time.Sleep(40 * time.Second)
			require.True(t, hasMember(s.A.Status(), "c"))
			require.Equal(t, blocks{"A": diskBlocks}, s.holds(s.copyOn(s.C)))
			repair()
			awaitLeft(s.A, "c")
			require.Equal(t, blocks{"A": diskBlocks}, s.holds(s.copyOn(d)))
		})
	}
}

func TestLeaveReplacesALostSite(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		d, e := s.Join("d"), s.Join("e")
		s.loseSiteWith(d, e)
		s.writes(s.C, "B", 1)
		require.Contains(t, agrees(t, s.C, exitRefused, "leave", "b"), "give it a second copy there with holdfast move-copy db --from c --to HOST")

		require.Contains(t, agrees(t, s.C, exitRefused, "leave", "a"), "Next:  holdfast recovery add db --on HOST")
		require.Contains(t, agrees(t, s.C, exitRefused, "leave", "b"), "Next:  holdfast move-copy db --from b --to HOST")
		setSite(t, s.C, "east", "a", "b", "d", "e")
		succeeds(t, s.C, "leave", "a")
		succeeds(t, s.C, "leave", "b")
		require.Equal(t, []string{"d", "e"}, find(s.C.Status(), "db").Recovery.FormerHosts)

		succeeds(t, s.C, "fail-back", "db", "--when-ready")
		awaitRedundantDB(d)
		want := blocks{"A": diskBlocks - 1, "B": 1}
		require.Equal(t, want, s.reads(d))
		require.Equal(t, want, s.holds(s.copyOn(e)))
	})
}

// The former host is up, and keeps its old copy until the VM's present ones have every block.
func TestFormerHostThatHasReturnedCanLeave(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		d := s.Join("d")
		s.loseSiteWith(d)
		s.regainSite()
		require.Contains(t, isRefused(t, s.C, "move-copy", "db", "--from", "b", "--to", "a"), "a is a present or former host of db already")
		succeeds(t, s.C, "move-copy", "db", "--from", "b", "--to", "d")
		succeeds(t, s.C, "leave", "b")
		require.NoFileExists(t, s.copyOn(s.B))
		succeeds(t, s.C, "fail-back", "db", "--when-ready")
		awaitRedundantDB(s.A)
		require.Equal(t, blocks{"A": diskBlocks}, s.holds(s.copyOn(d)))
	})
}
