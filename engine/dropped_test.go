package engine_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// Host 3 misses that a VM on shared storage is added, and overrides the quorum. The VM's host ends the guest, and stops its watchdog.
func TestDroppedSharedVMDoesNotResetItsHost(t *testing.T) {
	r := newPool(t, 3, model.Nodes(1, 2, 3), 0, nil)
	isolate := func(cut bool) {
		for id := range model.Nodes(1, 2).All() {
			r.members[id].cut[3], r.members[3].cut[id] = cut, cut
		}
		r.run(3 * time.Second)
	}
	r.run(time.Second)
	isolate(true)
	r.create(model.LevelRestart, 1, true)
	r.order(3, model.Order{Kind: model.OrderDeclareDead, Node: 1})
	r.run(3 * time.Second)
	require.Contains(t, r.members[1].instances, model.VMID(1))
	require.NotZero(t, r.members[1].watchdog)

	isolate(false)
	r.run(time.Minute)
	require.Empty(t, r.members[1].node.Pool().VMs())
	require.Empty(t, r.members[1].instances)
	require.Empty(t, r.said("reset by its watchdog"))
}
