package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
)

// A machine that is about to boot gives its guests away until it has booted:
//
//	maintain ─► its guests move ─► stop, for those that cannot ─► the machine boots ─► resume, start
//
// What is to be taken back stands in the pool's log before the order does.

// untilBoot is a member's document with what it takes back when its machine has booted.
type untilBoot struct {
	Boot   string       // the last one in which that was ordered; empty: there is nothing to take back
	Resume bool         // the member's maintenance ends
	Start  []model.VMID // these VMs are switched on
}

func (d *Daemon) untilBootKey() model.DocumentKey {
	return model.DocumentKey{Node: d.cfg.Engine.ID, Number: documentUntilBoot}
}

// endsWithBoot has an operator's order be taken back when this machine has booted.
func (o *operators) endsWithBoot(p *plan) *v1.DoResponse {
	order := p.order
	maintain := order.Kind == model.OrderMaintain && order.Node == o.d.cfg.Engine.ID
	if !maintain && order.Kind != model.OrderStop {
		return refuse(model.CodeInvalid, "Only maintenance of the machine that is asked, and the stop of a VM, can end when it has booted.", "")
	}
	if code, why := o.d.node.Judge(&order); code != model.CodeNone {
		return o.explain(code, why, p) // what somebody else ordered before is not taken back
	}
	before := p.prepare
	p.prepare = func(ctx context.Context) error {
		if before != nil {
			if err := before(ctx); err != nil {
				return err
			}
		}
		return o.d.changeUntilBoot(ctx, func(u *untilBoot) {
			u.Boot, o.d.promised = o.d.cfg.Boot, time.Now()
			u.Resume = u.Resume || maintain
			if !maintain && !slices.Contains(u.Start, order.VM) {
				u.Start = append(u.Start, order.VM)
			}
		})
	}
	return nil
}

// changeUntilBoot writes the document anew.
func (d *Daemon) changeUntilBoot(ctx context.Context, change func(*untilBoot)) error {
	err := d.rewrite(ctx, func() (model.Order, error) {
		var u untilBoot
		d.read(d.untilBootKey(), &u)
		change(&u)
		return d.write(d.untilBootKey(), u), nil
	})
	if err != nil {
		return fmt.Errorf("the pool does not take down what is to be taken back: %w", err)
	}
	return nil
}

// decidedBy is when an order is certainly decided whose taking back was written down.
const decidedBy = time.Minute

// takeBack returns the next order that takes something back because the machine has booted; a zero one: nothing is left. Before the machine
// boots it forgets what somebody took back by hand.
func (d *Daemon) takeBack() model.Order {
	var u untilBoot
	if !d.read(d.untilBootKey(), &u) || u.Boot == "" {
		return model.Order{}
	}
	self, state := d.cfg.Engine.ID, d.node.Pool()
	left := untilBoot{
		Boot: u.Boot, Resume: u.Resume && state.Members().Maintenance.Has(self),
		Start: slices.DeleteFunc(slices.Clone(u.Start), func(vm model.VMID) bool { return !state.VM(vm).Off }),
	}
	nothing := !left.Resume && len(left.Start) == 0
	switch booted := u.Boot != d.cfg.Boot; {
	case booted && left.Resume:
		return model.Order{Kind: model.OrderResume, Node: self}
	case booted && !nothing:
		return model.Order{Kind: model.OrderStart, VM: left.Start[0]}
	case !booted && (time.Since(d.promised) < decidedBy || left.Resume == u.Resume && len(left.Start) == len(u.Start)):
		return model.Order{}
	case nothing:
		left.Boot = ""
	}
	return d.write(d.untilBootKey(), left)
}

// leaves tells the other members when this machine is empty and about to boot: they need not wait until it is silent.
func (d *Daemon) leaves(n *model.Notice) {
	var u untilBoot
	switch {
	case n.Kind == model.NoticeEvacuated && d.read(d.untilBootKey(), &u) && u.Resume && u.Boot == d.cfg.Boot:
		d.later(model.Event{Kind: model.EventLeaving, Flags: model.FlagOn})
	case n.Kind == model.NoticeResumed:
		d.later(model.Event{Kind: model.EventLeaving})
		if d.read(d.untilBootKey(), &u) && u.Resume { // nobody has to take that back any more
			go func() { _ = d.changeUntilBoot(d.ctx, func(u *untilBoot) { u.Resume = false }) }() // else the next look does it
		}
	}
}
