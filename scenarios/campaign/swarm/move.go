package swarm

import (
	"time"

	"holdfast/faults"
	"holdfast/scenarios/script"
)

// moves has planned moves spare the guests, as the daemon's do. It adds some moves, most of them with a fault on their way.
func (d *drawer) moves() {
	for i := range d.script.VMs {
		vm := &d.script.VMs[i]
		if vm.Moves = faults.MoveLive; vm.Shared || d.Chance(1, 4) {
			vm.Moves = faults.MoveShutdown
		}
	}
	below := func(vm *script.VM) bool { return vm.Level != script.LevelFT && !vm.Later }
	for range d.Int(1, 4) {
		if vm := d.vmOf(below); vm != nil {
			d.move(vm, time.Duration(d.Int(int(calm.Milliseconds()), int(d.script.Run.Milliseconds())-1))*time.Millisecond)
		}
	}
	d.sort()
}

func (d *drawer) move(vm *script.VM, from time.Duration) {
	order := fault{Kind: faults.Migrate, VM: vm.Name, Move: faults.Move(d.Weighted([]uint32{4, 2, 1}))}
	if d.Chance(1, 3) {
		order = fault{Kind: faults.Maintain, Member: faults.Primary(vm.Name), For: d.length(6 * time.Second)}
	}
	d.place(at(from), one(order))
	switch {
	case d.Chance(1, 4):
	case vm.Moves == faults.MoveLive && d.Chance(3, 4):
		stage := handOver[d.Int(0, len(handOver)-1)]
		d.place(script.Trigger{Kind: script.TriggerWhen, At: from, VM: vm.Name, Stage: stage, Nth: d.Int(1, passes(stage))}, d.fault())
	default:
		d.place(at(from+d.magnitude(time.Millisecond, time.Second)), d.fault())
	}
}

// handOver are the stages of a live migration.
var handOver = []script.Stage{
	script.StageMemoryHalfway, script.StageCapturing, script.StageCaptured, script.StageCheckpointSent, script.StageCheckpointReceived,
	script.StageSealed, script.StagePromoteProposed, script.StagePromoted,
}

// passes returns how often a live migration passes a stage: it takes a full, an ordinary and a final checkpoint.
func passes(s script.Stage) int {
	if s >= script.StageCapturing && s <= script.StageSealed {
		return 3
	}
	return 1
}
