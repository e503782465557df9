package guestnet

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStreamsArePacedByTheCostOfAMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pacer
		mark := func(takes time.Duration) { p.marked(time.Now().Add(-takes)) }
		wait := func() time.Duration {
			began, done := time.Now(), make(chan struct{})
			p.after(func() { close(done) })
			<-done
			return time.Since(began)
		}
		const cost = 16 * time.Microsecond
		require.Zero(t, wait(), "before the first mark")
		mark(cost)
		require.Equal(t, paceFactor*cost, wait())
		require.Zero(t, wait(), "the barrier itself has taken that long")

		mark(time.Second)
		require.Less(t, wait(), 2*paceFactor*cost, "one slow mark")
		for range 200 {
			mark(time.Second)
		}
		require.Equal(t, longestPace, wait())
		mark(cost)
		require.Equal(t, paceFactor*cost, wait())
	})
}
