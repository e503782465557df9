package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
)

// The stream goes on with the same twin, whether it is renewed between checkpoints or in the middle of one.
func TestRenewalKeepsTheStream(t *testing.T) {
	const checkpoints, checkpointBytes = 4, largePages * state.PageBytes
	for name, limit := range map[string]int64{"idle": checkpointBytes * 9 / 10, "busy": checkpointBytes / 3} {
		inBubble(t, name, func(t *testing.T) {
			l := newTwoLinks(t, true, true, 256<<20)
			l.Sender.mu.Lock()
			l.renewAfter = limit
			l.Sender.mu.Unlock()
			for epoch := model.Epoch(1); epoch <= checkpoints; epoch++ {
				l.Checkpoint(epoch, large()[epoch%2], &state.Machine{})
				l.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: epoch})
				require.Equal(t, epoch, await(t, l.whole))
				require.NoError(t, l.Flush())
				time.Sleep(50 * time.Millisecond)
			}
			require.Empty(t, l.whole, "no checkpoint arrives twice")
			require.Greater(t, int(l.dials.Load()), checkpoints)
			l.Sender.mu.Lock()
			defer l.Sender.mu.Unlock()
			require.Zero(t, l.second.backoff)
		})
	}
}
