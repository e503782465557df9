package sim

import (
	"slices"
	"time"

	"holdfast/engine/model"
)

// DeclareDead is the operator's override at a member: it decides alone in place of dead.
func (w *World) DeclareDead(id, dead model.NodeID) {
	w.At(w.now, func() {
		w.nodes[id].overrode = true
		w.monitor.overriding(w.nodes[id])
	})
	w.submit(id, model.Command{Kind: model.CommandDeclareDead, Node: dead})
}

// ForceStart is the operator's command to start a VM from the copy on a host.
func (w *World) ForceStart(id model.NodeID, vm model.VMID) {
	w.monitor.vms[vm].ordered, w.monitor.vms[vm].forced = id, id
	w.submit(id, model.Command{Kind: model.CommandForceStart, VM: vm, Node: id})
}

// submit gives a member a command.
func (w *World) submit(id model.NodeID, o model.Command) {
	if id != model.NoNode {
		w.At(w.now, func() { w.give(w.nodes[id], o) })
	}
}

// operatorPatience is how often an operator whose command nobody takes looks for another member, every operatorPause.
const (
	operatorPatience = 100
	operatorPause    = 100 * time.Millisecond
)

// persistent is for how long an operator lets those commands wait that he would repeat until they are carried out.
const persistent = 10 * time.Minute

// toPool gives a command to the first member that works, knows itself to be one and can reach the pool. The
// order must not be about it. It passes the order on if it has to.
func (w *World) toPool(o model.Command) { w.submitFrom(o, operatorPatience) }

func (w *World) submitFrom(o model.Command, tries int) {
	w.At(w.now, func() {
		for _, m := range w.nodes[1:] {
			reaches := m.running() && m.node.Pool().Members().All().Has(m.id) && (m.node.Leader() != model.NoNode || tries == 0)
			if m.id != o.Node && reaches {
				w.give(m, o)
				return
			}
		}
		if tries > 0 {
			w.At(w.now.Add(operatorPause), func() { w.submitFrom(o, tries-1) })
		}
	})
}

// JoinHost gives a host power and has the pool take it in; an operator tells the first member that works.
func (w *World) JoinHost(id model.NodeID) {
	w.nodes[id].spare = false
	w.powerUp(w.nodes[id])
	w.toPool(model.Command{Kind: model.CommandJoin, Node: id, Within: persistent})
	w.stateHost(id)
}

// JoinWitness gives the witness power and has the pool take it in.
func (w *World) JoinWitness(id model.NodeID) {
	w.nodes[id].spare = false
	w.powerUp(w.nodes[id])
	w.toPool(model.Command{Kind: model.CommandJoin, Node: id, Witness: true, Within: persistent})
}

// LeaveHost has a host give up its copies and leave the pool.
func (w *World) LeaveHost(id model.NodeID) {
	w.toPool(model.Command{Kind: model.CommandLeave, Node: id, Retain: id != model.NoNode && w.nodes[id].needed()})
	if !w.dismissing {
		w.dismissRetained()
	}
}

// ReplaceHome has the second copy of a VM moved from one host to another.
func (w *World) ReplaceHome(vm model.VMID, from, to model.NodeID) {
	w.toPool(model.Command{Kind: model.CommandReplaceHome, VM: vm, Node: from, Homes: model.Nodes(to)})
}

// SetLevel has a running VM protected at another level.
func (w *World) SetLevel(vm model.VMID, level model.Level) {
	w.toPool(model.Command{Kind: model.CommandLevel, VM: vm, Level: level})
}

// Migrate has a VM run on its other home.
func (w *World) Migrate(vm model.VMID) { w.MigrateBy(vm, model.MoveDefault) }

// MigrateBy is Migrate in a certain way.
func (w *World) MigrateBy(vm model.VMID, how model.Move) {
	w.toPool(model.Command{Kind: model.CommandMigrate, VM: vm, Move: how})
}

// Maintain puts a host into maintenance, or ends that.
func (w *World) Maintain(id model.NodeID, on bool) {
	o := model.Command{Kind: model.CommandMaintain, Node: id}
	if !on {
		o.Kind, o.Within = model.CommandResume, persistent
	}
	w.toPool(o)
}

// ClearFaults has everything put back into service that failed too often. The operator looks again every
// second for half a minute, because members that return count what was wrong while they were away.
func (w *World) ClearFaults() { w.clearFaults(30) }

func (w *World) clearFaults(looks int) {
	for _, m := range w.nodes[1:] {
		if m.running() && (m.node.Pool().Troubled() || slices.ContainsFunc(w.vms[1:], func(v *load) bool { return m.node.Unbootable(v.id) })) {
			w.toPool(model.Command{Kind: model.CommandClear, Within: persistent})
			break
		}
	}
	if looks > 1 {
		w.At(w.now.Add(time.Second), func() { w.clearFaults(looks - 1) })
	}
}

// StateRule has a rule stated for a component; the command needs no kind.
func (w *World) StateRule(o model.Command) {
	o.Kind, o.Within = model.CommandRepair, persistent
	w.toPool(o)
}

// CommandVM has a VM protected that was not when the pool was set up; an operator tells the first member that works.
func (w *World) CommandVM(vm model.VMID) {
	v := w.vms[vm]
	w.toPool(w.creation(v))
	if v.recovery != model.NoNode {
		w.toPool(v.cover()) // which waits until the VM is protected
	}
}

// HandOver has the VM, on shared storage, run by its other home.
func (w *World) HandOver(vm model.VMID) { w.toPool(model.Command{Kind: model.CommandHandOver, VM: vm}) }

// FailOver is the operator's command to a host to start a VM from the recovery copy there.
func (w *World) FailOver(id model.NodeID, vm model.VMID) {
	w.monitor.vms[vm].failOver = true
	w.submit(id, model.Command{Kind: model.CommandFailOver, VM: vm, Node: id})
}

// FailBack is the command to return a VM, which runs on its recovery copy on a host, to its homes.
func (w *World) FailBack(id model.NodeID, vm model.VMID) {
	w.submit(id, model.Command{Kind: model.CommandFailBack, VM: vm, Within: persistent})
}

// TestFailOver is the command to the host with a VM's recovery copy to try it.
func (w *World) TestFailOver(id model.NodeID, vm model.VMID) {
	w.submit(id, model.Command{Kind: model.CommandTestFailOver, VM: vm})
}

// AddRecovery is the operator's command to give a VM a recovery copy on a host. The VM must have been declared as Covered.
func (w *World) AddRecovery(vm model.VMID, id model.NodeID, target time.Duration) {
	cfg := w.Config(vm)
	moves := cfg.Recovery != model.NoNode && cfg.Recovery != id && cfg.Former.Empty()
	w.toPool(model.Command{Kind: model.CommandAddRecovery, Within: persistent, VM: vm, Node: id, Target: target, Retain: moves})
}

// RemoveRecovery is the command to end it.
func (w *World) RemoveRecovery(vm model.VMID) {
	w.vms[vm].recovery = model.NoNode // nobody orders it again
	w.toPool(model.Command{Kind: model.CommandRemoveRecovery, Within: persistent, VM: vm})
}
