package vm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// A host that returns can be resynced and attached before it has had a heartbeat of the primary. Its old suspicion must not make it
// take over from a primary that has just worked with it.
func TestSuspicionFromBeforeTheAttachDoesNotCount(t *testing.T) {
	const wait = model.Time(time.Second)
	v := homes(2, 1)
	attached := v.cfg
	attached.Gen++
	v.cfg.Secondary, v.cfg.InSync = model.NoNode, model.Nodes(1)
	n := v.n()
	n.peers[1], n.now = Peer{Silent: true}, 10*wait

	v.Take(&attached)
	require.False(t, v.silentFor(wait))
	n.now += wait
	require.True(t, v.silentFor(wait))
}
