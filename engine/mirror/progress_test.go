package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// halfCopied returns a world in which the target has two extents of its first copy. The link loses all others.
func halfCopied(t *testing.T, allowed, flushFails bool) *world {
	w := newWorld(t)
	w.inSync, w.savesProgress = model.Nodes(1), allowed
	w.disks[2].intent.Fill(extents)
	w.run(1)
	w.reconcile(yes)
	for range 100 {
		for node := model.NodeID(1); node <= 2; node++ {
			for d := w.disks[node]; len(d.ops) > 0; {
				w.finish(node, 0, flushFails && node == 1 && d.ops[0].effect.IO.Op == model.OpFlush)
			}
		}
		bag := w.bag
		w.bag = nil
		for _, p := range bag {
			if p.Kind != model.MsgCopy || p.Count < 2 {
				w.deliver(p, yes)
			}
		}
		w.check()
	}
	return w
}

func (w *world) intent() int {
	both := w.disks[1].intent.Clone()
	both.Union(w.disks[2].intent)
	return both.Len()
}

func TestInterruptedResyncContinues(t *testing.T) {
	no := func() bool { return false }
	for name, interrupt := range map[string]func(*world){
		"link":   func(w *world) { w.p.Disconnect(w.now, &w.out); w.perform(1) },
		"source": func(w *world) { w.loseHost(1, no) },
		"target": func(w *world) { w.loseReplica(true, no) },
	} {
		t.Run(name, func(t *testing.T) {
			w := halfCopied(t, true, false)
			interrupt(w)
			require.Equal(t, extents-2, w.intent())
			w.p.Request(w.now, w.guest.request(model.OpWrite, 0, 1, false), &w.out)
			w.perform(1)
			w.heal()
			require.Equal(t, extents-1, w.p.resync.total, "the rest, and the extent that the guest wrote to")
		})
	}
}

func TestProgressNeedsPermissionAndAFlush(t *testing.T) {
	require.Equal(t, extents, halfCopied(t, false, false).intent())
	w := halfCopied(t, true, true)
	require.Equal(t, extents, w.intent())
	require.Zero(t, w.said[model.NoticeDiskFault], "the guest got no error")
}
