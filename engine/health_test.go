package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// TestToldWhenAllIsLearnt: what a clear changes is not told before the rest of the step is known, which may take it back.
func TestToldWhenAllIsLearnt(t *testing.T) {
	n := testNode(t, 1)
	v := n.addVM(7)
	clear := n.about(pool.KindClear, pool.Part{Component: model.ComponentVM, VM: 7})
	n.serviced(&clear)
	for i := range n.out.List {
		require.NotEqual(t, model.MsgReport, n.out.List[i].Message.Kind)
	}
	require.Equal(t, n.now, v.NextWake())
}

// TestToldOnce: a member that restarts reads the log again. What an earlier incarnation has told of it may be over.
func TestToldOnce(t *testing.T) {
	n := testNode(t, 1)
	n.incarnation = 2
	fault := n.about(pool.KindFault, pool.Part{Component: model.ComponentNIC, Node: 1})
	n.serviced(&fault)
	require.Len(t, n.out.List, 1)
	require.Equal(t, model.NoticeRetired, n.out.List[0].Notice.Kind)
	fault.Incarnation = 1
	n.serviced(&fault)
	require.Len(t, n.out.List, 1)
}

// TestLeaseOfNothing: an override may discard all that a host knew of VMs on shared storage. Then the host leaves its
// watchdog as it is, and is not woken for it at every instant.
func TestLeaseOfNothing(t *testing.T) {
	n := testNode(t, 1)
	n.lease.Tick(n.now, true, true, &n.out)
	require.True(t, n.lease.Granted(1, &n.out))
	n.needs.Home = 1
	require.NotEqual(t, model.Never, n.leaseAt())
	n.needs.Home = 0
	require.Equal(t, model.Never, n.leaseAt())
}
