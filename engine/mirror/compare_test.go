package mirror

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

// TestWrongDataAreMended: what a copy returns wrong, or not at all, is found and mended while the guest works. Of two that differ without an error
// the guest's own one counts.
func TestWrongDataAreMended(t *testing.T) {
	working := append([]string{"write 2", "read", "flush", "repeat", "damage"}, comparing...)
	for name, ft := range map[string]bool{"synchronous": false, "epochs": true} {
		t.Run(name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				w := newWorld(t)
				w.ft, w.cfg.Compare, w.inSync = ft, compareTime, model.Nodes(1)
				w.run(1)
				w.heal()
				actions := w.actions()
				actions["damage"] = w.damage
				maps.DeleteFunc(actions, func(name string, _ func(*rapid.T)) bool { return !slices.Contains(working, name) })
				t.Repeat(actions)
				for i := 0; i < 200 && w.wrong(); i++ {
					w.settle()
				}
				require.False(t, w.wrong(), "nobody finds it")
				w.heal()
				if !ft {
					require.Zero(t, w.said[model.NoticeResync]-1, "a copy left the set in sync for it")
				}
			})
		})
	}
}

// damage makes a sector of one copy wrong, if all are right.
func (w *world) damage(t *rapid.T) {
	if w.wrong() {
		t.Skip("something is wrong, or under way")
	}
	w.damaged = true
	sector := rapid.IntRange(0, sectors-1).Draw(t, "damaged")
	if d := w.disks[w.peer()]; rapid.Bool().Draw(t, "silently") {
		d.current[sector], d.durable[sector] = 1<<31, 1<<31
	} else {
		w.disks[rapid.IntRange(1, 2).Draw(t, "copy")].damaged[sector] = true
	}
}

// wrong reports whether a sector is damaged, or differs.
func (w *world) wrong() bool {
	a, b := w.disks[1], w.disks[2]
	return slices.Contains(a.damaged[:], true) || slices.Contains(b.damaged[:], true) || a.current != b.current
}
