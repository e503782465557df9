package operate

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// domainsOn returns the names of a host's domains, twins included.
func domainsOn(t *testing.T, m *daemontest.Member) (names []string) {
	domains, err := m.Host.Remembered()
	require.NoError(t, err)
	for _, d := range domains {
		names = append(names, d.Name)
	}
	return names
}

func TestHostShutsDownWithoutTwins(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := startSite(t)
		shutDown := func(m *daemontest.Member, want int) {
			t.Helper()
			require.Contains(t, domainsOn(t, m), "db")
			_, errs, code := holdfast(t, m.Socket, "maintain", "--until-boot")
			require.Equal(t, want, code, errs)
			require.Empty(t, domainsOn(t, m))
			for _, member := range []*daemontest.Member{s.A, s.B, s.W} {
				require.NotEqual(t, v1.VM_REDUNDANT, find(member.Status(), "db").State, member.Name())
			}
			time.Sleep(20 * time.Second)
			require.Empty(t, domainsOn(t, m), "no new twin is made")
		}
		for _, m := range []*daemontest.Member{s.B, s.A} { // the secondary of db, and then its primary
			shutDown(m, 0)
			m.PowerOff()
			s.boot(m)
			s.A.Await(func(status *v1.StatusResponse) bool {
				return status.Redundant && inState(status, m.Name(), v1.Member_WELL)
			})
		}

		s.must("maintain", "b")
		s.A.Await(stateOfVM("db", v1.VM_REDUNDANT, "a"))
		shutDown(s.B, exitRefused) // it is in maintenance already
		s.must("resume", "b")
		s.awaitRedundancy()
		require.Equal(t, []string{"db"}, domainsOn(t, s.B))
		require.Zero(t, s.faults)
	})
}

func TestMaintainUntilBootWithoutQuorum(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := startSite(t)
		s.W.PowerOff()
		s.A.PowerOff()
		s.B.Await(func(status *v1.StatusResponse) bool { return !status.Majority })
		time.Sleep(10 * time.Second)
		_, errs, code := holdfast(t, s.B.Socket, "maintain", "--until-boot")
		require.Equal(t, exitNoAnswer, code, errs)
		require.Equal(t, 1, strings.Count(errs, "Refused"), errs)
		require.Contains(t, errs, "without quorum, guests and twins stay on b")
		require.Contains(t, domainsOn(t, s.B), "db", "the twin has all that is left of the guest's memory")
	})
}
