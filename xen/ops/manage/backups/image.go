package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api/refusal"
	"holdfast/xen/core/events"
	"holdfast/xen/disk/archive"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/backup"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestagent"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// Backups, snapshots and clones all begin with an image: the disks of a VM at one instant.

// commitTimeout is how long an image waits for the checkpoint that covers its instant.
const commitTimeout = time.Minute

// anyHome, as a plan's Detail, says that an image of a VM that is off may be of any copy in sync, as a failover would use any.
type anyHome struct{}

// checkImage returns why this host cannot take an image of a plan's VM now, or nil.
func (m *Commands) checkImage(p *runner.Plan) error {
	if m.node.FindVM(p.VM) != p.EngineCommand.VM {
		return m.UnknownVM(p.VM, "holdfast status")
	}
	c, self := m.node.Pool().VM(p.EngineCommand.VM), m.node.Self()
	host := backup.Host(&c, self)
	if _, is := p.Detail.(anyHome); is && c.Off {
		host = inSyncHome(&c, self)
	}
	disks, err := m.mirroredDisks(p, &c, host)
	if err != nil {
		return err
	}
	asked := activity.Request{Command: activity.TakeImage, VM: c.VM}
	if p.Record != nil { // a revert takes one of the present disks
		asked.Operation = p.Record.ID()
	}
	switch conflict := m.cfg.Activity.Check(asked); {
	case conflict != nil:
		return runner.RefusalOf(conflict)
	case !c.InSync.Has(self):
		return runner.Refuse(model.CodeOtherHomeNotReady, fmt.Sprintf("%s runs from its copy on %s, because the one on %s is out of sync.",
			p.VM, m.node.MemberName(c.InSync.First()), m.node.SelfName()), "holdfast status")
	case c.Off && !m.node.Decides(): // it may have run elsewhere since
		return m.Explain(p, model.CodeNoQuorum, "")
	case m.node.Engine().StaleWhileOff(c.VM):
		return runner.Refuse(model.CodeInvalid, fmt.Sprintf("The copy of %s on %s may be out of date.", p.VM, m.node.SelfName()), "holdfast status")
	case c.Off && !disks.Closed():
		return runner.Refuse(model.CodeBusy, p.VM+" is still shutting down.", "")
	case c.Off && disks.Offline().Changed:
		return runner.RefuseAs(refusal.DiskChanged, m.cfg.Status.DescribeChangedDisk(&c, model.Nodes(self)), "")
	case !c.Off && (!m.node.Runs(c.VM) || m.cfg.Guests.Get(c.VM).State().Domain == nil):
		refused := runner.Refuse(model.CodeNotHere, p.VM+" is neither running nor switched off.", "holdfast status")
		if m.StaysDown(&c) {
			return refused.Permanent()
		}
		return refused
	}
	return nil
}

// committedImage takes an image of a plan's VM, and returns it once no failover can take it back. The caller closes it. spillLimit and
// atInstant, which may be nil, are those of volume.TakeImage. It must not be called in the loop.
func (m *Commands) committedImage(
	ctx context.Context, p *runner.Plan, spillLimit int64, atInstant func() error,
) (image *volume.Image, manifest archive.Manifest, err error) {
	off, err := runner.InLoop(m.node, func() bool { return m.node.Pool().VM(p.EngineCommand.VM).Off })
	if off {
		err = m.confirmPlan(ctx, p, "is still off")
	}
	if err != nil {
		return nil, manifest, err
	}
	vm, err := runner.InLoop(m.node, func() *guest.VM { return m.cfg.Guests.Find(p.EngineCommand.VM) })
	if err != nil || vm == nil {
		return nil, manifest, errors.Join(err, errors.New("the VM is gone"))
	}
	var committed <-chan error
	describe := func() error {
		if err := m.checkImage(p); err != nil {
			return err
		}
		c := m.node.Pool().VM(p.EngineCommand.VM)
		if c.Off && !off {
			return runner.Refuse(model.CodeBusy, p.VM+" has just been stopped.", "")
		}
		definition, _ := m.node.Definition(c.VM)
		manifest = archive.Manifest{
			VM: p.VM, Level: c.Level.String(), Config: m.withPresentClock(p.VM, definition.Config), Time: time.Now(), Running: !c.Off,
			Disks: m.archiveDisks(definition),
		}
		if manifest.Running {
			committed = vm.AwaitCommit()
		}
		if atInstant != nil {
			return atInstant()
		}
		return nil
	}
	frozen := m.whileFrozen(ctx, p, vm, func() { image, err = vm.Volume().TakeImage(ctx, spillLimit, describe) })
	manifest.Frozen = frozen
	if err != nil || !manifest.Running {
		return image, manifest, err
	}
	select {
	case err = <-committed:
	case <-image.Failed():
		err = image.Err()
	case <-time.After(commitTimeout):
		err = errors.New("its other host does not confirm the VM's state")
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		image.Close()
		return nil, manifest, err
	}
	return image, manifest, nil
}

// beginMarks must precede committedImage. finish is called after the image has been read, and returns the marks that the backup may
// store. Neither may be called in the loop.
func (m *Commands) beginMarks(ctx context.Context, vm model.VMID) (finish func() []string) {
	return m.cfg.Copies.BeginMarks(ctx, vm)
}

// withPresentClock returns the configuration for a copy of a VM, whose clock begins as the VM's stands now.
func (m *Commands) withPresentClock(vm, config string) string {
	id := m.node.FindVM(vm)
	spec := m.cfg.Inventory.Spec(id)
	if spec == nil {
		return config
	}
	seconds, changed := guest.StoredClockOffset(m.node, id, spec.Clock)
	if !changed {
		return config
	}
	edited, err := m.cfg.Toolstack.Edit(config, guestconfig.Edit{ClockOffset: &seconds})
	if err != nil {
		return config // the inspection reports what is wrong with it
	}
	return edited
}

// whileFrozen calls take, and reports whether the guest's file systems were frozen meanwhile. If its agent fails, the image is as after a
// power failure, like that of any other guest. It must not be called in the loop.
func (m *Commands) whileFrozen(ctx context.Context, p *runner.Plan, vm *guest.VM, take func()) bool {
	var agent *guestagent.Agent
	var err error
	_ = m.node.Do(func() { agent, err = vm.Freezer() }) // or the daemon ends, and take fails
	if agent != nil {
		err = agent.WhileFrozen(ctx, take)
	} else {
		take()
	}
	if err != nil && ctx.Err() == nil {
		_ = m.node.Do(func() { // or the daemon ends
			p.Warning += fmt.Sprintf(" The file systems of %s were not frozen: %v.", p.VM, err)
			m.cfg.Events.Say(events.NotFrozen, p.VM, m.node.SelfName(), err.Error())
		})
	}
	return agent != nil && err == nil
}

// confirmPlan makes sure that a VM has not been started elsewhere without this host's knowledge. Hearing a majority does not
// prove that, least of all just after a boot. belief completes the refusal.
func (m *Commands) confirmPlan(ctx context.Context, p *runner.Plan, belief string) error {
	limited, cancel := context.WithTimeout(ctx, model.CommandPatience)
	defer cancel()
	err := m.node.CatchUp(limited)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return runner.Refuse(model.CodeNoQuorum, "The pool has not confirmed that "+p.VM+" "+belief+".", "holdfast status")
	}
	if err := cmp.Or(runner.InLoop(m.node, func() error { return m.checkImage(p) })); err != nil {
		return err
	}
	return m.CheckNewestCopy(ctx, p.VM)
}
