package node

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// bare returns a node without an engine, which can only dispatch.
func bare(t *testing.T) *Node {
	n := &Node{}
	n.owner.acquire()
	n.ctx, n.fail = context.WithCancelCause(t.Context())
	return n
}

func (n *Node) give(effects ...model.Effect) {
	n.effects.Add(effects)
	n.dispatch()
}

// A mark that is still on its way to the kernel holds up the barrier behind it, and nothing of other VMs or of the pool.
func TestDeferKeepsTheOrderOfOneVM(t *testing.T) {
	n := bare(t)
	var performed []uint64
	var resume func()
	n.Handle(func(e *model.Effect) { performed = append(performed, e.ID) }, model.EffectSend)
	n.Handle(func(e *model.Effect) { performed, resume = append(performed, e.ID), n.Defer(e.VM) }, model.EffectMark)
	n.give(
		model.Effect{Kind: model.EffectMark, VM: 1, ID: 1}, model.Effect{Kind: model.EffectSend, VM: 1, ID: 2},
		model.Effect{Kind: model.EffectSend, VM: 2, ID: 3}, model.Effect{Kind: model.EffectSend, ID: 4},
	)
	n.give(model.Effect{Kind: model.EffectMark, VM: 1, ID: 5}, model.Effect{Kind: model.EffectSend, VM: 1, ID: 6})
	n.AfterDeferred(1, func() { performed = append(performed, 7) })
	require.Equal(t, []uint64{1, 3, 4}, performed)
	resume()
	require.Equal(t, []uint64{1, 3, 4, 2, 5}, performed, "the second mark defers the rest again")
	resume()
	n.give(model.Effect{Kind: model.EffectSend, VM: 1, ID: 8})
	require.Equal(t, []uint64{1, 3, 4, 2, 5, 6, 7, 8}, performed)
}

func TestOnlyMessagesAreDroppedWhenTooManyEffectsWait(t *testing.T) {
	n, counts := bare(t), map[model.EffectKind]int{}
	n.Handle(func(e *model.Effect) { counts[e.Kind]++ }, model.EffectSend, model.EffectDestroy)
	resume := n.Defer(1)
	for range 2 * deferredLimit {
		n.give(model.Effect{Kind: model.EffectSend, VM: 1})
	}
	n.give(model.Effect{Kind: model.EffectDestroy, VM: 1})
	resume()
	require.Equal(t, map[model.EffectKind]int{model.EffectSend: deferredLimit, model.EffectDestroy: 1}, counts)
}

func TestEffectWithoutHandlerEndsTheNode(t *testing.T) {
	n := bare(t)
	n.Handle(func(*model.Effect) { t.Error("nothing may follow an effect that was not performed") }, model.EffectRelease)
	n.give(model.Effect{Kind: model.EffectMark, VM: 1}, model.Effect{Kind: model.EffectRelease, VM: 1})
	require.ErrorContains(t, context.Cause(n.ctx), "no handler for effect mark")
}
