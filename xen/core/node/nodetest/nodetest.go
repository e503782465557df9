// Package nodetest gives the tests of the daemon's parts a node that is a pool by itself. The test owns the node; nothing here uses a network.
package nodetest

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/engine/dr"
	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/member/journal"
	"holdfast/xen/member/link"
)

// Open returns member 1, named a, which has not started. Until Run, the test counts as its loop.
func Open(t testing.TB) *node.Node {
	t.Helper()
	state := t.TempDir()
	j, _, err := journal.Open(state)
	require.NoError(t, err)
	n, err := node.Open(t.Context(), node.Config{
		Engine: engine.Config{
			ID: 1, Hosts: model.Nodes(1), Seed: 1, Timing: engine.DefaultTiming(), Pair: engine.DefaultPair(),
			Mirror: mirror.Config{
				Extents: 1, ExtentSectors: 1, ActiveExtents: 1024, Linger: time.Minute,
				CopyDepth: 4, IOTimeout: time.Minute, Resend: time.Second, Compare: mirror.Week,
			},
			Recovery: dr.Config{Journal: 128, Window: 64, CopyDepth: 4},
		},
		Contacts: map[model.NodeID]link.Member{1: {Name: "a", Key: "key of a"}},
		State:    state, Journal: j, Log: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		n.Stop()
		require.NoError(t, n.Close())
	})
	return n
}

// Run starts a node, and runs its loop until the test ends. Messages are dropped, unless they have a handler.
func Run(t testing.TB, n *node.Node) {
	if !n.Handles(model.EffectSend) {
		n.Handle(func(*model.Effect) {}, model.EffectSend)
	}
	n.Start()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = n.Run() // the test's context has ended, or its calls fail with node.ErrStopping
	}()
	t.Cleanup(func() { <-ended })
}
