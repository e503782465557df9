package daemon_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestGuestsTakenInAtOnce: two operators have guests of different hosts protected at the same moment, and both are.
func TestGuestsTakenInAtOnce(t *testing.T) { daemontest.Virtual(t, testGuestsTakenInAtOnce) }

func testGuestsTakenInAtOnce(t *testing.T) {
	p := daemontest.Start(t)
	var group sync.WaitGroup
	group.Go(func() { p.A.Protect("db", "ha") })
	group.Go(func() { p.B.Protect("web", "ha") })
	group.Wait()
	for _, name := range []string{"db", "web"} {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := p.Network.Count(ctx, name)
		assert.NoError(t, err)
	}
	for _, m := range []*daemontest.Member{p.A, p.B} {
		m.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 2 && s.Redundant })
	}
}
