package node_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/node"
	"holdfast/xen/core/node/nodetest"
)

func TestCallsRunOneAtATimeAndNoneIsLost(t *testing.T) {
	n := nodetest.Open(t)
	nodetest.Run(t, n)
	calls, followUps := 0, 0 // no lock: the race detector checks
	const callers, each = 8, 1000
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for range each {
				n.Post(func() {
					calls++
					n.Soon(func() { followUps++ })
				})
			}
		})
	}
	group.Wait()
	require.NoError(t, n.Do(func() {}))
	require.NoError(t, n.Do(func() {}))
	require.Equal(t, []int{callers * each, callers * each}, []int{calls, followUps})

	n.Fail(errors.New("the end"))
	require.False(t, n.Post(func() { t.Error("the loop has ended") }))
	require.ErrorIs(t, n.Do(func() {}), node.ErrStopping)
}

func TestFullInboxHoldsUpItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.Open(t)
		posted := make(chan int, 1)
		go func() {
			count := 0
			for n.Post(func() {}) {
				count++
			}
			posted <- count
		}()
		time.Sleep(time.Second) // the loop does not run
		n.Stop()
		require.Equal(t, 4096, <-posted)
	})
}
