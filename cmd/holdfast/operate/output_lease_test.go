package operate

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestOutputLeaseFollowsTheSettingAndTheGuest(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		var barriers, leases atomic.Int64
		p.A.Stop()
		p.A.Hooks.Effect = func(e *model.Effect) {
			switch e.Kind {
			case model.EffectMark:
				barriers.Add(1)
			case model.EffectLease:
				leases.Add(1)
			}
		}
		p.A.Start()
		redundant := func(s *v1.StatusResponse) bool { return s.Redundant }
		p.A.Await(redundant)
		p.A.Protect("db", "ha")
		change := func(args ...string) {
			succeeds(t, p.A, args...)
			time.Sleep(5 * time.Second)
			p.A.Await(redundant)
		}
		const replies = 100
		barriersForReplies := func() int {
			barriers.Store(0)
			for range replies {
				_, err := p.Network.Count(t.Context(), "db")
				require.NoError(t, err)
				time.Sleep(30 * time.Millisecond)
			}
			return int(barriers.Load())
		}

		p.A.Await(redundant)
		require.GreaterOrEqual(t, barriersForReplies(), replies, "barriers are the default")

		change("settings", "output-lease=auto")
		require.GreaterOrEqual(t, barriersForReplies(), replies, "auto means off")

		change("settings", "output-lease=on")
		require.Less(t, barriersForReplies(), 12, "two renewals a second")
		time.Sleep(10 * time.Second)
		barriers.Store(0)
		time.Sleep(10 * time.Second)
		require.Zero(t, barriers.Load(), "the lease of a silent guest is not renewed")
		require.Less(t, barriersForReplies(), 12)

		change("settings", "output-lease=off")
		require.GreaterOrEqual(t, barriersForReplies(), replies)

		change("settings", "output-lease=on")
		change("protect", "db", "ft")
		leases.Store(0)
		barriersForReplies()
		require.Zero(t, leases.Load())
	})
}

// A primary of an earlier release asks for leases under auto.
func TestSecondaryGrantsALeaseOnlyIfLeasesAreOn(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		var leases atomic.Int64
		p.A.Stop()
		p.A.Hooks.AlwaysLease = true
		p.A.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectLease {
				leases.Add(1)
			}
		}
		p.A.Start()
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		p.A.Protect("db", "ha")
		leasesUnder := func(value string) int64 {
			succeeds(t, p.A, "settings", "output-lease="+value)
			time.Sleep(5 * time.Second)
			leases.Store(0)
			for range 100 {
				_, err := p.Network.Count(t.Context(), "db")
				require.NoError(t, err)
				time.Sleep(30 * time.Millisecond)
			}
			return leases.Load()
		}
		require.Zero(t, leasesUnder("auto"))
		require.NotZero(t, leasesUnder("on"))
	})
}
