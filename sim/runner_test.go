package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/sim/disk"
	"holdfast/sim/guest"
)

// These tests put the rules of package runner into the situations that they exist for. VM 1 runs on member 1.

func redundantWorld(t *testing.T) (*World, *nobody) {
	rec := &nobody{}
	w, err := New(Options{Seed: 1, Hosts: []string{"a", "b"}, Witness: "w", VMs: []VM{{
		Name: "db", Level: model.LevelFT, Service: guest.Log, Home: "a", Second: "b", Clients: 32, Rate: 400, Keys: 64, Recorder: rec,
	}}})
	require.NoError(t, err)
	// The VM is created one extent smaller than the simulated disks, so that it can grow.
	create := w.creation(w.vms[1])
	create.Disk, w.vms[1].spec.Later = model.Space{Extents: diskExtents - 1, ExtentSectors: extentSectors}, true
	for _, host := range w.nodes[1:3] {
		host.place(1).marked.Clear(diskExtents - 1)
	}
	w.vms[1].guest.Sectors -= extentSectors
	w.toPool(create)
	w.Run(model.Time(5 * time.Second))
	require.True(t, w.Redundant(1), "%+v %v", w.Config(1), w.Violations())
	return w, rec
}

// runUntil lets time pass in small steps until a condition holds.
func runUntil(t *testing.T, w *World, condition func() bool) {
	t.Helper()
	for end := w.Now().Add(time.Minute); !condition(); w.Run(w.Now().Add(2 * time.Microsecond)) {
		if w.Now() > end {
			t.Fatal("the situation did not come about")
		}
	}
}

// requireFailover loses the primary. The guest must go on from its twin, and no client may notice.
func requireFailover(t *testing.T, w *World) {
	w.PowerOff(1, disk.LossDraw)
	w.Run(w.Now().Add(5 * time.Second))
	require.Empty(t, w.Violations())
	require.Equal(t, model.NodeID(2), w.Serving(1))
	require.Zero(t, w.ClientStats(1).Resets)
}

// TestPartlyCompleteWriteIsReplayed: the engine forgets a write of which the first piece is complete, or the daemon does.
func TestPartlyCompleteWriteIsReplayed(t *testing.T) {
	for name, forget := range map[string]func(*World){
		"the disk grows": func(w *World) {
			grow := model.Command{Kind: model.CommandGrow, VM: 1, Disk: model.Space{Extents: diskExtents, ExtentSectors: extentSectors}}
			w.give(w.nodes[1], grow)
		},
		"the daemon restarts": func(w *World) { w.KillDaemon(1, 50*time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			w, rec := redundantWorld(t)
			p := w.nodes[1].vms[1]
			var write *call
			runUntil(t, w, func() bool {
				for _, c := range p.inst.calls {
					if write = c; c.done&1 != 0 {
						return true
					}
				}
				return false
			})
			adopted := false
			w.OnStage = func(_ model.VMID, s Stage, _ model.NodeID) { adopted = adopted || s == StageAdopted }
			w.Disk(1, 1).Hang = true
			forget(w)
			w.Run(w.Now().Add(100 * time.Millisecond))
			require.Contains(t, p.inst.calls, write)
			w.HealDisk(1, 1)
			before := rec.ended
			w.Run(w.Now().Add(10 * time.Second))
			require.True(t, adopted)
			require.NotContains(t, p.inst.calls, write)
			require.Greater(t, rec.ended, before+100)
			requireFailover(t, w)
		})
	}
}

// TestStaleStreamLeavesTheTwinAlone: a part of another stream arrives just before the twin is needed.
func TestStaleStreamLeavesTheTwinAlone(t *testing.T) {
	for name, change := range map[string]func(*model.Message){
		"an earlier copy":    func(m *model.Message) { m.Seq-- },
		"a later copy":       func(m *model.Message) { m.Seq++ },
		"an earlier session": func(m *model.Message) { m.Session-- },
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := redundantWorld(t)
			first := w.nodes[1].vms[1].copy
			part := event{node: 2, vm: 1, incarnation: w.nodes[2].incarnation, msg: model.Message{From: 1, Session: first.session, Seq: model.Seq(first.number)}}
			change(&part.msg)
			w.partArrives(&part)
			requireFailover(t, w)
		})
	}
}

// TestEpochThatLacksAWriteIsNotSealed: the secondary has no room for one write, and has room again when the checkpoint comes.
func TestEpochThatLacksAWriteIsNotSealed(t *testing.T) {
	w, _ := redundantWorld(t)
	secondary := w.nodes[2].vms[1]
	// The disk fills up in the middle of an epoch. At its end, the seal would fail before any write is missed.
	runUntil(t, w, func() bool { return len(secondary.held) == 0 })
	runUntil(t, w, func() bool { return len(secondary.held) > 0 })
	w.Disk(2, 1).Full = true
	runUntil(t, w, func() bool { return secondary.gaps.Cause() != nil })
	w.Disk(2, 1).Full = false
	runUntil(t, w, func() bool { return !w.Redundant(1) })
	w.Run(w.Now().Add(10 * time.Second))
	require.True(t, w.Redundant(1))
	requireFailover(t, w)
}

// TestWriteAfterACaptureWaitsForTheEngine: without the gate the engine counts such a write towards the checkpoint, and the monitor says so.
func TestWriteAfterACaptureWaitsForTheEngine(t *testing.T) {
	w, _ := redundantWorld(t)
	require.Empty(t, w.Violations())
	w.OnStage = func(_ model.VMID, s Stage, _ model.NodeID) {
		if s == StageEpoch {
			w.nodes[1].vms[1].openGate()
		}
	}
	w.Run(w.Now().Add(20 * time.Second))
	require.NotEmpty(t, w.Violations())
	require.Equal(t, "R6", w.Violations()[0].Rule)
}
