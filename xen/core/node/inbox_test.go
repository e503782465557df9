package node_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/core/node/nodetest"
)

func TestOnlyAnIdleLoopRunsInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.Open(t)
		never := func() { t.Error("two goroutines are the loop") }
		require.False(t, n.TryInline(never), "before Run")
		nodetest.Run(t, n)
		synctest.Wait()

		var order []string
		require.True(t, n.TryInline(func() {
			assert.True(t, n.Inline())
			n.Soon(func() { order = append(order, "posted") })
			go n.TryInline(never)
			synctest.Wait()
			order = append(order, "inline")
		}))
		synctest.Wait()
		require.Equal(t, []string{"inline", "posted"}, order)

		require.NoError(t, n.Do(func() {
			assert.False(t, n.Inline())
			assert.False(t, n.TryInline(never))
		}))
	})
}
