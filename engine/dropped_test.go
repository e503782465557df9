package engine_test

import (
	"slices"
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
	r.submit(3, model.Command{Kind: model.CommandDeclareDead, Node: 1})
	r.run(3 * time.Second)
	require.Contains(t, r.members[1].instances, model.VMID(1))
	require.NotZero(t, r.members[1].watchdog)

	isolate(false)
	r.run(time.Minute)
	require.Empty(t, r.members[1].node.Pool().VMs())
	require.Empty(t, r.members[1].instances)
	require.Empty(t, r.said("reset by its watchdog"))
}

// restoreUnnoticed returns host 2 to an image while host 1 is cut off. The witness was off since the image was taken, so the two
// continue the log from there. meanwhile is what host 1 decides before that. Host 1 then returns, and has to start its log over.
func (r *runner) restoreUnnoticed(meanwhile func()) {
	r.kill(3, true)
	image := slices.Clone(r.members[2].records)
	meanwhile()
	r.run(15 * time.Second)
	r.kill(1, false)
	r.kill(2, true)
	r.members[2].records = image
	r.start(2)
	r.start(3)
	r.run(5 * time.Second)
	r.start(1)
	r.run(30 * time.Second)
	require.NotEmpty(r.t, r.said("1:", "amnesia"), "host 1 has not started over")
}

// The leader's snapshot is older than the VM, which both logs have.
func TestSnapshotOfAReplayedLogDropsNoVM(t *testing.T) {
	r := newPool(t, 4, model.Nodes(1, 2), model.Nodes(3), nil)
	r.run(time.Second)
	r.start(4)
	r.submit(1, model.Command{Kind: model.CommandJoin, Node: 4}) // a snapshot follows every change of members
	r.run(3 * time.Second)
	r.kill(4, true)
	r.create(model.LevelNone, 1, false)
	r.run(3 * time.Second)

	r.restoreUnnoticed(func() {})
	require.Empty(t, r.said("dropped"))
	require.Empty(t, r.said("fenced"))
	require.True(t, r.members[1].node.Runs(1))
}

// The leader has no snapshot, and sends its whole log.
func TestVMIsDroppedWithoutASnapshot(t *testing.T) {
	r := newRunner(t, 3, nil)
	r.run(time.Second)
	r.restoreUnnoticed(func() { r.create(model.LevelHA, 1, false) })
	require.Empty(t, r.members[1].node.Pool().VMs())
	require.Len(t, r.said("1:", "dropped"), 1)
	require.Empty(t, r.members[1].instances)
}
