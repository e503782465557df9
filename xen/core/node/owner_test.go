package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/hypervisor"
)

func TestStateOfTheLoopPanicsOutsideIt(t *testing.T) {
	n := nodetest.Open(t)
	nodetest.Run(t, n)
	for name, use := range map[string]func(){
		"Pool":       func() { n.Pool() },
		"Decides":    func() { n.Decides() },
		"MemberName": func() { n.MemberName(1) },
		"Step":       func() { n.Step(&model.Event{Kind: model.EventWake}) },
		"Defer":      func() { n.Defer(1)() },
	} {
		require.NoError(t, n.Do(func() { assert.NotPanics(t, use, name) }))
		assert.PanicsWithValue(t, "node: the loop's state is used outside the loop; use Do or Snapshot", use, name)
	}
}

func TestWaitingPanicsInTheLoop(t *testing.T) {
	n := nodetest.Open(t)
	nodetest.Run(t, n)
	for name, wait := range map[string]func(){
		"Post":     func() { n.Post(func() {}) },
		"Do":       func() { _ = n.Do(func() {}) },
		"Ask":      func() { _, _ = n.Ask(t.Context(), model.Command{}) },
		"Snapshot": func() { _, _ = n.Snapshot() },
		"Sleep":    func() { n.Sleep(0) },
	} {
		require.NoError(t, n.Do(func() {
			assert.PanicsWithValue(t, "node: a call that waits is made in the loop; use Soon or a worker", wait, name)
		}))
	}
}

func TestSnapshotDoesNotFollowThePool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.Open(t)
		var applied *node.Snapshot
		n.OnApplied(func(s *node.Snapshot) { applied = s })
		nodetest.Run(t, n)
		time.Sleep(time.Minute) // for the election
		key := model.DocumentKey{VM: 1, Number: node.DocumentDefinition}
		rename := func(name string) *node.Snapshot {
			require.NoError(t, n.Rewrite(t.Context(), func() (model.Command, error) { return n.Write(key, hypervisor.Definition{Name: name}), nil }))
			s, err := n.Snapshot()
			require.NoError(t, err)
			return s
		}
		before, after := rename("db"), rename("web")
		require.Equal(t, []string{"db", "web", "web"}, []string{before.VMName(1), after.VMName(1), applied.VMName(1)})
		require.Equal(t, "a", before.SelfName())
		require.Zero(t, after.Document(node.LeaversKey).Revision)
	})
}
