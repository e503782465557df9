package engine

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/vm"
)

// order takes an operator's order. What the pool's log decides becomes a command. Some orders only the host can carry
// out that runs the VM, or has its recovery copy. The order is passed on to that host and becomes a wish there, which
// its next steps follow.
func (n *Node) order(o *model.Order) {
	from := asker{id: o.ID, vm: o.VM, node: o.Node}
	if to, in := n.destination(o); to != n.cfg.ID || in != (obstacle{}) {
		n.passOn(o, from)
		return
	}
	n.carryOut(o, from, n.now.Add(o.Patience()))
}

// carryOut has an order carried out that this member can take itself.
func (n *Node) carryOut(o *model.Order, from asker, until model.Time) {
	if gen := n.pool.VM(o.VM).Gen; o.Expect != 0 && o.Expect != gen {
		n.deny(&from, vm.Because(pool.ErrStale))
		return
	}
	pending := pendingOrder{cmd: n.command(o), from: from, until: until, fixed: o.Expect != 0, regrows: o.Regrow && !n.Runs(o.VM)}
	cmd := &pending.cmd
	if pending.fixed {
		cmd.Expect = o.Expect
	}
	if reason := n.tooOld(cmd.Format()); cmd.Kind != 0 && cmd.Kind != pool.KindOverride && reason != "" {
		n.deny(&from, obstacle{Code: model.CodeOldMember, Why: reason})
		return
	}
	switch {
	case o.Kind == model.OrderDiscardCopy:
		n.discardCopy(o.VM, from)
		return
	case cmd.Kind == 0:
		n.orderSteps(o, from, until)
		return
	case cmd.Kind == pool.KindOverride:
		n.declareDead(*cmd, from, until)
		return
	case o.Kind == model.OrderForceStart && o.ConsentOnly:
		pending.consentOnly = true
		n.out.Notify(model.NoticeOverride, cmd.VM, cmd.Node)
	case o.Kind == model.OrderForceStart:
		if in := n.refuseStart(cmd.VM); in != (obstacle{}) {
			n.deny(&from, in)
			return
		}
		n.vm(cmd.VM).Force()
		pending.fixed, cmd.Expect = true, n.pool.VM(cmd.VM).Gen
		n.out.Notify(model.NoticeOverride, cmd.VM, cmd.Node)
	}
	if _, err := pool.Decode(cmd.Encode()); err != nil { // what nobody could read must not get into the log
		n.deny(&from, obstacle{Code: model.CodeInvalid, Why: err.Error()})
		return
	}
	n.keepOrder(pending)
}

// command returns the command that the log decides for an order; Kind 0: it decides none.
func (n *Node) command(o *model.Order) pool.Command {
	cmd := pool.Command{VM: o.VM, By: n.cfg.ID, Incarnation: n.incarnation, Node: o.Node}
	switch o.Kind {
	case model.OrderCreate:
		cmd.Kind, cmd.Level, cmd.Homes, cmd.Shared, cmd.Disk = pool.KindCreate, o.Level, o.Homes, o.Shared, o.Disk
		if o.Data != "" {
			cmd.Number, cmd.Data = o.Number, o.Data
		}
	case model.OrderDeclareDead:
		cmd.Kind = pool.KindOverride
	case model.OrderForceStart:
		cmd.Kind, cmd.Override = pool.KindStart, true
		if cmd.Relaxed = n.pool.NeedsRelaxed(&cmd); cmd.Relaxed {
			cmd.By, cmd.Homes = o.Node, n.homesWith(o.VM, o.Node)
		}
	case model.OrderJoin, model.OrderLeave:
		joins := o.Kind == model.OrderJoin
		switch {
		case joins && o.Witness || !joins && o.Node != model.NoNode && o.Node == n.pool.Members().Witness:
			cmd.Kind, cmd.Override = pool.KindWitness, !joins
		case joins:
			cmd.Kind = pool.KindJoin
		default:
			cmd.Kind = pool.KindLeave
		}
	case model.OrderPolicy:
		cmd.Kind, cmd.Policy = pool.KindPolicy, o.Policy
	case model.OrderLevel:
		cmd.Kind, cmd.Level = pool.KindLevel, o.Level
	case model.OrderClear:
		cmd = pool.Command{Kind: pool.KindClear, By: n.cfg.ID, Incarnation: n.incarnation}
	case model.OrderRepair:
		cmd.Kind, cmd.Component, cmd.Repair = pool.KindRepair, o.Component, o.Repair
	case model.OrderMaintain, model.OrderResume:
		cmd.Kind, cmd.Override = pool.KindMaintain, o.Kind == model.OrderResume
	case model.OrderAddRecovery:
		cmd.Kind, cmd.TargetMS = pool.KindAddRecovery, uint32(o.Target/time.Millisecond)
	case model.OrderRemoveRecovery:
		cmd.Kind = pool.KindRemoveRecovery
	case model.OrderStop:
		cmd.Kind = pool.KindOff
	case model.OrderStart:
		if cmd.Kind = pool.KindOn; o.Data != "" {
			cmd.Disk, cmd.Number, cmd.Data = o.Disk, o.Number, o.Data
		}
	case model.OrderForget:
		cmd.Kind = pool.KindForget
	case model.OrderGrow:
		cmd.Kind, cmd.Disk, cmd.Number, cmd.Data = pool.KindGrow, o.Disk, o.Number, o.Data
	case model.OrderDocument:
		cmd.Kind, cmd.Number, cmd.Data, cmd.Expect = pool.KindDocument, o.Number, o.Data, model.Gen(o.Revision)
	case model.OrderDocuments:
		cmd.Kind, cmd.Data = pool.KindDocuments, o.Data
	}
	return cmd
}

// orderOverride makes this node decide alone, because an operator knows that the other one is dead. What the others
// decided without it is void. So the VMs go on in generations above theirs, of an era that no other override has.
// Members of the first version could not read that, nor a pool with recovery copies.
func (n *Node) orderOverride(cmd pool.Command, from asker) {
	_, err := n.pool.Check(cmd)
	in := vm.Because(err)
	n.log.Unapplied(func(_ uint64, data []byte) {
		if _, err := n.read(data); err != nil {
			in = obstacle{Code: model.CodeOldMember, Why: "upgrade this member first, which would have to decide what it cannot read: " + err.Error()}
		}
	})
	if n.hearsOf(cmd.Node) {
		in = stillHeard
	}
	if in == (obstacle{}) {
		in = n.oldCopy()
	}
	if in != (obstacle{}) {
		n.deny(&from, in)
		return
	}
	n.grantStarts()
	n.noteOverride()
	plain := n.tooOld(model.Protocol2) != "" && n.pool.Format() < model.Protocol2 || n.cfg.Protocol < model.Protocol2
	n.log.ForceAlone(n.now, func(era uint64) []byte {
		if !plain && era <= model.MaxEra {
			cmd.Expect = model.Gen(era)
		}
		return cmd.Encode()
	})
	n.logBusy = true
	n.out.Notify(model.NoticeOverride, 0, cmd.Node)
	n.done(&from)
}

// hearsOf reports whether another member is heard, here or by somebody who is heard: it would go on deciding what an override makes void.
func (n *Node) hearsOf(id model.NodeID) bool {
	p := &n.peers[id&model.MaxNode]
	return p.id != model.NoNode && p.incarnation != 0 && (!p.suspected || n.vouched(id))
}

// refuseStart returns why an operator's start at his word must not happen.
func (n *Node) refuseStart(id model.VMID) obstacle {
	if t := n.vm(id); t != nil {
		return t.RefuseStart()
	}
	return vm.NotHere
}

// orderSteps has a VM carry out an order that takes this host several steps.
func (n *Node) orderSteps(o *model.Order, from asker, until model.Time) {
	t := n.vm(o.VM)
	in := n.refuseSteps(t, o)
	if in == (obstacle{}) {
		in = t.Order(o, until)
	}
	if in != (obstacle{}) {
		n.deny(&from, in)
		return
	}
	t.asker = from
	n.touch(t)
}

// refuseSteps returns why this host cannot carry out an order that takes it several steps.
func (n *Node) refuseSteps(t *tenant, o *model.Order) obstacle {
	switch {
	case o.Kind > model.OrderGrow:
		return obstacle{Code: model.CodeInvalid, Why: "there is no such operation"}
	case t == nil:
		return vm.NotHere
	}
	return t.Refuse(o)
}
