package daemon_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// balloonedGuest starts a pool with the guest db at level restart. It has given back more pages in a row than the first copy reads at once.
func balloonedGuest(t *testing.T) (*daemontest.Pool, *memory.Domain) {
	p := daemontest.Start(t)
	p.A.Host.AddMemory(4 * state.PartPages)
	p.B.Host.AddMemory(4 * state.PartPages)
	p.A.Protect("db", "restart")
	p.B.Await(oneRedundantVM)
	guest := p.A.Host.Guest("db")
	guest.RewriteAll()
	guest.BalloonOut(state.PartPages, 3*state.PartPages)
	return p, guest
}

// raiseToFT returns the twin of db once it has taken a checkpoint.
func raiseToFT(t *testing.T, p *daemontest.Pool) *memory.Domain {
	submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ft"}}})
	p.A.Await(func(s *v1.StatusResponse) bool { return oneRedundantVM(s) && s.Vms[0].Level == "ft" })
	return p.B.Host.Guest("db")
}

// TestTwinFollowsTheBalloon: the twin lacks the pages that the guest lacks, after the first copy and after checkpoints, and gets the platform before a failover.
func TestTwinFollowsTheBalloon(t *testing.T) { daemontest.Virtual(t, testTwinFollowsTheBalloon) }

func testTwinFollowsTheBalloon(t *testing.T) {
	p, guest := balloonedGuest(t)
	twin := raiseToFT(t, p)
	await := func(what string, holds func() bool) {
		require.Eventually(t, holds, time.Minute, 10*time.Millisecond, what)
	}
	equal := func() bool { return slices.Equal(guest.AddedMemory(), twin.AddedMemory()) }
	await("the first copy", equal)
	await("the platform", func() bool { return twin.Platform() == "db" })
	guest.BalloonOut(10, 20)
	await("a checkpoint without pages", equal)
	guest.BalloonIn(10, 15)
	guest.BalloonIn(2*state.PartPages, 2*state.PartPages+5)
	guest.RewriteAll()
	failsOverWhole(t, p, "db", p.A, p.B)
}
