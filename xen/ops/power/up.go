package power

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
)

// returnTime is how long the VMs wait for hosts that boot more slowly than the first. Without that, it would take all their VMs over.
const returnTime = 5 * time.Minute

// stepUp switches the VMs on when the hosts are back, if this is the first of those that answer.
func (c *Controller) stepUp(ctx context.Context, r *record) error {
	n := c.node
	s, err := c.survey(ctx)
	if err != nil || len(s.reports) == 0 || slices.Min(slices.Collect(maps.Keys(s.reports))) != n.Self() {
		return err
	}
	var missing model.NodeSet
	if err := n.Do(func() { missing = c.missing(r) }); err != nil || !missing.Empty() && time.Since(c.work.since) < returnTime {
		return err
	}
	// As on the way down, the write proves that the record is current.
	var vms []model.VMID
	if err := c.update(ctx, r, func(r *record) {
		r.Boots = nil
		r.Confirmations++
		vms = slices.SortedStableFunc(slices.Values(r.VMs), func(a, b model.VMID) int { return cmp.Compare(c.rank(a), c.rank(b)) })
	}); err != nil {
		return err
	}
	for _, vm := range vms { // in this order, because a VM waits only for earlier ones that are on
		if err := c.start(ctx, r, vm); err != nil {
			return err
		}
	}
	if err := c.update(ctx, r, func(r *record) { *r = record{Format: format} }); err != nil {
		return err
	}
	c.cfg.Events.Say(events.PoweredUp, "", "")
	return nil
}

// missing returns the hosts that the VMs wait for. It is for the loop.
func (c *Controller) missing(r *record) model.NodeSet {
	heard, _ := c.node.Reach()
	return r.hosts(c.node.Members().Hosts) &^ heard
}

var errShuttingDown = errors.New("a guest is still shutting down")

// start switches a VM on as it was: changes of its configuration stay pending. An error means that it is worth another try.
func (c *Controller) start(ctx context.Context, r *record, vm model.VMID) error {
	n := c.node
	var name string
	var wanted, shuttingDown bool
	if err := n.Do(func() {
		now, v := c.record(), n.Pool().VM(vm)
		// A restore or keep-copy starts the VM itself when it is complete.
		startsLater := c.cfg.Activity.Check(activity.Request{Command: "start", VM: vm}) != nil
		name, wanted = n.VMName(vm), now.is(r) && slices.Contains(now.VMs, vm) && v.Off && !startsLater
		shuttingDown = c.running(&v)
	}); err != nil || !wanted {
		return err
	}
	if shuttingDown { // a start would power it off
		return errShuttingDown
	}
	answer, err := n.Ask(ctx, model.Command{Kind: model.CommandStart, VM: vm})
	if err != nil || answer.Kind == model.NoticeDone {
		return err
	}
	switch answer.Code {
	case model.CodeNoQuorum, model.CodeOutcomeUnknown, model.CodeChanged, model.CodeBusy:
		return errors.New(answer.Detail)
	}
	c.cfg.Events.Say(events.PowerUpFailed, name, "", answer.Detail)
	return nil
}
