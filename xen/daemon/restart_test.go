package daemon_test

import (
	"testing"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// A member that restarts knows the others again, also those that joined after it, and takes none for a stranger.
func TestRestartedMemberKnowsTheOthers(t *testing.T) {
	daemontest.Virtual(t, testRestartedMemberKnowsTheOthers)
}

func testRestartedMemberKnowsTheOthers(t *testing.T) {
	p := daemontest.Start(t)
	for range 3 {
		for _, m := range []*daemontest.Member{p.B, p.W, p.A} {
			m.Stop()
			m.Start()
			m.Await(func(s *v1.StatusResponse) bool {
				for _, other := range s.Members {
					if other.State != v1.Member_WELL {
						return false
					}
					for _, l := range other.Links {
						if !l.Up {
							return false
						}
					}
				}
				return len(s.Members) == 3 && len(s.ToDo) == 0
			})
		}
	}
}
