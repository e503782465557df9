package mirror

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

// continueRun does the rest of an operation on a run, and returns its model.Event.Run. An extent of zeros stands for a hole.
func (w *world) continueRun(d *testDisk, op *diskOp) (n uint32) {
	e := &op.effect
	if w.runs == nil || e.Run == 0 {
		return 0
	}
	zeros := make([]value, extentSectors)
	for most := w.runs(e.Run); n < most; n++ {
		sector := uint64(e.Count+n) * extentSectors
		if e.Kind == model.EffectExtentWrite {
			d.write(sector, zeros, true)
		} else if !slices.Equal(d.read(sector, extentSectors), zeros) {
			break
		}
	}
	return n
}

// newWorldWithUsedTarget has an empty disk, whose first copy goes to a device that is full of other data.
func newWorldWithUsedTarget(t require.TestingT) *world {
	w := newWorld(t)
	w.inSync, w.cfg.Compare = model.Nodes(1), compareTime
	w.runs = func(most uint32) uint32 { return most }
	w.disks[2].write(0, slices.Repeat([]value{1 << 30}, sectors), true)
	w.disks[2].intent.Fill(extents)
	return w
}

func (w *world) traced(effect string) (n int) {
	for _, line := range w.trace {
		if strings.HasPrefix(line, effect) {
			n++
		}
	}
	return n
}

func TestResyncOfHoles(t *testing.T) {
	for name, test := range map[string]struct {
		runs   func(most uint32) uint32
		writes int
	}{
		"runs of 1, 2 and 3":        {func(most uint32) uint32 { return most }, 3},
		"a runner that is slow":     {func(uint32) uint32 { return 1 }, extents},
		"a runner that has no runs": {nil, extents},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithUsedTarget(t)
			w.runs, w.cfg.CopyDepth = test.runs, 1
			w.run(1)
			w.heal()
			require.Equal(t, test.writes, w.traced("2: extent-write"))
		})
	}
}

func TestComparisonFindsDataAmongHoles(t *testing.T) {
	for sector := range uint64(sectors) {
		w := newWorldWithUsedTarget(t)
		w.run(1)
		w.heal()
		const rounds = 4
		w.trace = nil
		for range rounds * extents {
			w.settle()
		}
		require.Less(t, w.traced("2: extent-sum"), rounds*extents/2)

		w.damaged = true
		w.disks[2].write(sector, []value{7}, true)
		for range rounds * extents {
			w.settle()
		}
		require.Equal(t, w.disks[1].current, w.disks[2].current, "sector %d", sector)
	}
}

// TestRuns has the guest write to holes while they are copied and compared. Messages are lost and repeated, and runs end anywhere.
func TestRuns(t *testing.T) {
	only := append([]string{"repeat", "lose", "wait", "allow"}, resyncing...)
	rapid.Check(t, func(t *rapid.T) {
		w := newWorldWithUsedTarget(t)
		w.runs = func(most uint32) uint32 { return most - rapid.Uint32Range(0, most-1).Draw(t, "left out") }
		w.cfg.BlockSectors = rapid.Uint32Range(0, 1).Draw(t, "block sectors")
		w.savesProgress = rapid.Bool().Draw(t, "saves progress")
		w.run(1)
		w.reconcile(yes)
		for w.p.resync.nextRun == 0 { // or the guest would have filled the holes before the first run
			if len(w.bag) > 0 {
				p := w.bag[0]
				w.bag = w.bag[1:]
				w.deliver(p, yes)
			} else if len(w.disks[2].ops) > 0 {
				w.finish(2, 0, false)
			} else {
				w.finish(1, 0, false)
			}
		}
		actions := w.actions()
		maps.DeleteFunc(actions, func(name string, _ func(*rapid.T)) bool { return name != "" && !slices.Contains(only, name) })
		t.Repeat(actions)
		w.heal()
		require.Zero(t, w.said[model.NoticeDiffers], "a false alarm")
	})
}
