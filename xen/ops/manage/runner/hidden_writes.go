package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/copies"
)

// After an override, the log may count a copy as in sync that lacks writes of the other one; see copies.Keeper.HiddenWrites. This file
// has what commands make of that while the VM is off. None of it may be called in the loop.

// CheckNewestCopy refuses an image of a VM that is off, if the other home has or may have newer data than this host.
func (m *Core) CheckNewestCopy(ctx context.Context, vm string) error {
	var c pool.Config
	var host string
	if err := m.node.Do(func() { c, host = m.node.Pool().VM(m.node.FindVM(vm)), m.node.SelfName() }); err != nil {
		return err
	}
	self := m.node.Self()
	if !c.Off || !c.InSync.Has(self) {
		return nil // the image is of what the guest sees, or checkImage refuses it
	}
	lacking, err := m.cfg.Copies.HiddenWrites(ctx, &c)

	// Once the pool has given the other copy up, the VM must not be left without backups because that host is lost, or keeps a diverged
	// copy. The status reports both.
	bothInSync := c.InSync == c.Homes
	switch {
	case errors.Is(err, copies.ErrRecordLost) && bothInSync:
		return RefuseLostRecord(vm, err)
	case err != nil && bothInSync:
		text := fmt.Sprintf("Since an override, the other host of %s may have newer data, and cannot be asked: %s.", vm, events.Reason(err))
		text += fmt.Sprintf(" Bring it back, or start %s to continue from the copy on %s.", vm, host)
		return Refuse(model.CodeOtherHomeNotReady, text, "holdfast status")
	case lacking == model.Nodes(self), lacking.Has(self) && bothInSync:
		text := fmt.Sprintf("The copy of %s on %s lacks writes that an override has hidden. Start %[1]s once while both its hosts are up.", vm, host)
		return Refuse(model.CodeInvalid, text, api.Command("start", vm))
	}
	return nil
}

func RefuseLostRecord(vm string, why error) error {
	text := fmt.Sprintf("Since an override, the copies of %s have to be compared, but %v. Start %[1]s once while both its hosts are up.", vm, why)
	return Refuse(model.CodeInvalid, text, api.Command("start", vm))
}

// OfNewestCopy adds checkNewestCopy to the inspector of a command that takes an image, so that its dry run agrees with it.
func (m *Core) OfNewestCopy(inspect Inspector) Inspector {
	return func(ctx context.Context, r Request) (Planner, error) {
		planCommand, err := inspect(ctx, r)
		if fromSnapshot := r.GetCloneVm().GetSnapshot() != ""; err != nil || fromSnapshot {
			return planCommand, err
		}
		obstacle := m.CheckNewestCopy(ctx, r.Argument("vm"))
		return func(r Request) (*Plan, error) {
			p, err := planCommand(r)
			return p, cmp.Or(err, obstacle)
		}, nil
	}
}

// CheckPrimaryIsNewest returns why a start must not add a disk, or nil. Such a start leaves only the primary's copy in sync, so the VM could
// no longer continue from the other one.
func (m *Core) CheckPrimaryIsNewest(ctx context.Context, c *pool.Config) error {
	lacking, err := m.cfg.Copies.HiddenWrites(ctx, c)
	if err != nil {
		return fmt.Errorf("its copies have to be compared after an override, but %w", err)
	}
	if !lacking.Has(c.Primary) {
		return nil
	}
	host, err := InLoop(m.node, func() string { return m.node.MemberName(c.Primary) })
	return cmp.Or(err, fmt.Errorf("the copy on %s lacks writes that an override has hidden, and needs a resync first", host))
}
