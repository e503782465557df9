package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/api/refusal"
	"holdfast/xen/core/events"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/space"
	"holdfast/xen/ops/replace"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/copies"
	"holdfast/xen/pool/snapshots"
	"holdfast/xen/vm/volume"
)

// Package replace carries out reverts and restores. This file admits them, and words their answers.

// replacement is what a command asks of it.
type replacement struct {
	replace.Source
	manifest       *archive.Manifest
	predecessors   []int // see matchDisks
	discardPresent bool
	// mustBeOff is for a backup that the caller sends. That never stops a VM.
	mustBeOff bool
	// revision, if it is set, is that of the VM whose data the caller has agreed to lose. Nothing would keep what came after it.
	revision string
	// instead is a sentence about what still works if this host has no usable copy.
	instead string

	// admitReplacement sets these.
	disks   *volume.Volume
	present snapshotSpec
}

// readyToReplace returns the homes of a VM that could replace its disks now.
func (m *backupCommands) readyToReplace(c *pool.Config) model.NodeSet {
	inSync := c.InSync & m.heard()
	usable := cmp.Or(inSync&m.usableInSync(c), inSync) // the failure of a copy may be that of a restore which is to be repeated
	return cmp.Or(usable&^m.node.Members().Maintenance, usable)
}

// hostOfReplacement returns the best home of a VM among the hosts that can read a source, or "".
func (m *backupCommands) hostOfReplacement(vm string, able model.NodeSet) string {
	c := m.node.Pool().VM(m.node.FindVM(vm))
	hosts := cmp.Or(able&m.readyToReplace(&c), able&c.InSync&m.heard(), able&c.Homes&m.heard(), able&c.Homes)
	switch {
	case hosts.Empty():
		return ""
	case hosts.Has(c.Primary):
		return m.node.MemberName(c.Primary)
	}
	return m.node.MemberName(hosts.First())
}

// planReplacement completes a plan from planForVM, but for its command and action.
func (m *backupCommands) planReplacement(r request, p *plan, with replacement) error {
	p.consequence = fmt.Sprintf("The disks of %s will be replaced with %s from %s, and %[1]s will boot from them.",
		p.vm, with.What, with.manifest.Time.Local().Format("2006-01-02 15:04:05 MST"))
	if err := m.admitReplacement(r, p, &with); err != nil {
		return err
	}
	p.impact = m.startImpact(r, p)
	if !m.node.Pool().VM(p.engineCommand.VM).Off {
		p.consequence += " It is shut down first."
		p.impact = restartImpact(p.vm, m.shutdownTime(r, p.engineCommand.VM))
	}
	p.result = fmt.Sprintf("%s has the disks of %s, and starts on %s.", p.vm, with.What, m.node.SelfName())
	return nil
}

// admitReplacement gives a plan its run, unless that is known to fail, and adds to its consequence what becomes of the present data.
// The manifest is nil in a dry run that has brought none.
func (m *backupCommands) admitReplacement(r request, p *plan, with *replacement) (err error) {
	c := m.node.Pool().VM(p.engineCommand.VM)
	if with.disks, err = m.mirroredDisks(p, &c, m.node.Self()); err != nil {
		return err
	}
	with.present = snapshotSpec{
		prefix: "before-revert-", note: "Kept before the revert to " + with.What + ".", author: r.principal.Name, overLimit: true, undo: true,
	}
	p.anyHome = true
	if err := m.checkReplacement(p, with); err != nil {
		return err
	}
	if with.manifest != nil && with.Snapshot == "" {
		if err := m.checkBackupIsOf(p, with.manifest, with.What, r.Force); err != nil {
			return err
		}
	}
	if with.manifest != nil {
		with.Indexes = m.matchDisks(p, with.manifest.Disks, with.predecessors, with.What)
		if err := m.checkDisksFit(p, with.manifest, with.Indexes, with.What); err != nil {
			return err
		}
	}
	if with.discardPresent {
		p.consequence += " Its present data will be LOST."
	} else {
		p.consequence += " Its present data is kept as a snapshot."
		if lifetime := m.lifetime(p, with.present); lifetime > 0 {
			p.warning += " The snapshot that keeps the replaced data expires after " + events.Duration(lifetime) + "."
		}
	}
	p.local, p.unconditional, p.worksOn, p.phase = true, true, m.node.Self(), activity.Staging
	job := m.jobFor(r, p, with)
	p.run = func(ctx context.Context) error {
		job.Record = p.record
		result, err := m.replacer.Replace(ctx, job)
		return m.endReplacement(p, with, result, err)
	}
	return nil
}

func (m *backupCommands) jobFor(r request, p *plan, with *replacement) *replace.Job {
	job := &replace.Job{
		VM: p.engineCommand.VM, Command: activity.Command(r.field().Name()), Disks: with.disks, Source: &with.Source,
		Shutdown: m.shutdownTime(r, p.engineCommand.VM), MustBeOff: with.mustBeOff, Percent: p.setPercent,
	}
	job.Say = func(sentence string) {
		p.percent.Store(nil)
		m.node.Post(func() { p.progress = sentence })
	}
	job.Check = func(ctx context.Context) error {
		if err := m.checkDisksToReplace(ctx, p.vm, space.Request{Data: with.Bytes}, with.discardPresent); err != nil {
			return err
		}
		return cmp.Or(inLoop(m.node, func() error { return m.checkReplacement(p, with) }))
	}
	job.CheckClosed = func() error { return m.checkCopyToReplace(p, with) }
	if !with.discardPresent {
		job.Keep = func(ctx context.Context) (snapshots.Entry, error) {
			err := m.node.Do(func() { with.present.localOnly = m.node.Pool().VM(p.engineCommand.VM).InSync.Len() == 1 })
			if err != nil {
				return snapshots.Entry{}, err
			}
			return m.takeSnapshot(ctx, p, with.present)
		}
	}
	return job
}

// endReplacement turns the outcome of a job into that of its plan's run. It must not be called in the loop.
func (m *backupCommands) endReplacement(p *plan, with *replacement, result replace.Result, err error) error {
	if result.Kept != "" {
		_ = m.node.Do(func() { p.warning += fmt.Sprintf(" The previous data of %s is in the snapshot %s.", p.vm, result.Kept) })
	}
	conflict, isConflict := errors.AsType[*activity.Conflict](err)
	untouched := result.Phase == activity.Staging || result.Phase == activity.Keeping && with.mustBeOff && !errors.Is(err, replace.ErrStartedFirst)
	switch {
	case err == nil:
		return nil
	case untouched && isConflict:
		return refusalOf(conflict)
	case untouched && errors.Is(err, replace.ErrDisksChanged):
		return cmp.Or(inLoop(m.node, func() error { return m.explain(p, model.CodeChanged, "") }))
	case untouched && errors.Is(err, replace.ErrNotOff):
		return cmp.Or(inLoop(m.node, func() error { return m.explain(p, model.CodeNotOff, "") }))
	case untouched:
		return err
	case result.Phase == activity.Keeping: // that is no refusal, since the VM may have been stopped for it
		text := fmt.Sprintf("%s. The disks of %s are as they were.", capitalize(strings.TrimSuffix(err.Error(), ".")), p.vm)
		p.record.Fail(text)
		return answerError{incomplete(p, text)}
	}
	// The decision stands, so the pool may yet complete the work, for example when a disk works again.
	return answerError{incomplete(p, capitalize(strings.TrimSuffix(err.Error(), "."))+".")}
}

// checkReplacement refuses what is known to fail, before the VM is stopped for it.
func (m *backupCommands) checkReplacement(p *plan, with *replacement) error {
	c := m.node.Pool().VM(p.engineCommand.VM)
	switch {
	case c.Gen == 0 || !m.hasVolume(c.VM) || m.cfg.Guests.Get(c.VM).Volume() != with.disks:
		return m.explain(p, model.CodeChanged, "")
	case with.mustBeOff && !c.Off:
		return m.explain(p, model.CodeNotOff, "")
	case !m.node.Decides():
		return m.explain(p, model.CodeNoQuorum, "")
	}
	if err := m.checkCopyToReplace(p, with); err != nil || with.discardPresent {
		return err
	}
	if conflict := m.cfg.Activity.Check(activity.Request{Command: activity.TakeImage, VM: c.VM}); conflict != nil && conflict.Phase == activity.Stalled {
		conflict.Text += " Until then its disks cannot be kept as a snapshot. To replace them anyway, add --discard-present."
		return refusalOf(conflict)
	}
	if c.Off {
		if err := m.checkImage(p); err != nil {
			return err
		}
	}
	return m.checkSnapshot(p, with.present)
}

// checkCopyToReplace returns why this host's copy of a VM cannot get other data, or nil.
func (m *backupCommands) checkCopyToReplace(p *plan, with *replacement) error {
	c, host, status := m.node.Pool().VM(p.engineCommand.VM), m.node.SelfName(), api.Command("status", p.vm)
	if _, err := m.mirroredDisks(p, &c, m.node.Self()); err != nil {
		return err
	}
	switch notClosed, changed := c.Off && !with.disks.Closed(), m.cfg.Status.ChangedOn(&c); {
	case !c.InSync.Has(m.node.Self()):
		text := fmt.Sprintf("%s has %s, but its copy of %s is not in sync. Wait for its resync from %s. %s",
			host, with.What, p.vm, events.List(m.node.MemberNames(c.InSync)), with.instead)
		return refuse(model.CodeOtherHomeNotReady, text, status)
	case notClosed && with.disks.Failure() != "":
		text := fmt.Sprintf("The copy of %s on %s cannot be used: %s. Repair it. %s", p.vm, host, with.disks.Failure(), with.instead)
		return refuse(model.CodeBusy, text, status)
	case notClosed:
		return refuse(model.CodeBusy, p.vm+" is still shutting down.", status)
	case !changed.Empty() && !with.discardPresent: // the snapshot of the present disks would lack a change from dom0
		return refuseAs(refusal.DiskChanged, m.cfg.Status.DescribeChangedDisk(&c, changed), status)
	case with.revision != "" && with.revision != c.Gen.String():
		return m.explain(p, model.CodeChanged, "")
	}
	return m.checkNoUnmanagedDomain(&c)
}

// spaceToStage returns what it takes to stage some bytes, and then to write them to the VM's disks.
func spaceToStage(bytes int64) space.Request { return space.Request{Write: bytes, Data: bytes} }

// checkDisksToReplace refuses a replacement unless the new data fits on this host, and the present disks can be kept. Like the function
// below, it must not be called in the loop.
func (m *backupCommands) checkDisksToReplace(ctx context.Context, vm string, needed space.Request, discardPresent bool) error {
	advice := ""
	if needed.Overwrite = vm; !discardPresent {
		if err := m.checkNoHiddenWrites(ctx, vm); err != nil {
			return err
		}
		needed.Image, advice = vm, " With --discard-present it needs less."
	}
	if _, err := m.cfg.Volumes.Space().Check(needed); err != nil {
		host, _ := inLoop(m.node, m.node.SelfName) // or the daemon ends
		return refuse(model.CodeFailed, fmt.Sprintf("%s cannot replace the disks of %s: %v.%s", host, vm, err, advice), "")
	}
	return nil
}

// checkNoHiddenWrites refuses to overwrite writes that only the other copy has (R11), and that an override hides from the log.
func (m *backupCommands) checkNoHiddenWrites(ctx context.Context, vm string) error {
	var c pool.Config
	var self, other string
	err := m.node.Do(func() {
		c = m.node.Pool().VM(m.node.FindVM(vm))
		self, other = m.node.SelfName(), m.node.MemberName(c.Partner(m.node.Self()))
	})
	if err != nil || !c.InSync.Has(m.node.Self()) {
		return err
	}
	lacking, err := m.cfg.Copies.HiddenWrites(ctx, &c)
	switch {
	case errors.Is(err, copies.ErrRecordLost):
		return refuseLostRecord(vm, err)
	case err != nil:
		text := fmt.Sprintf("Since an override, %s may have newer data of %s, and cannot be asked: %s.", other, vm, events.Reason(err))
		text += fmt.Sprintf(" Bring it back. Or give its copy up: stop %s, take a snapshot, and add --discard-present.", vm)
		return refuse(model.CodeOtherHomeNotReady, text, "holdfast status")
	case lacking.Has(m.node.Self()):
		text := fmt.Sprintf("Since an override, the copy of %s on %s may have writes that the one on %s lacks.", vm, other, self)
		text += fmt.Sprintf(" Start %s once while both its hosts are up.", vm)
		return refuse(model.CodeInvalid, text, api.Command("start", vm))
	}
	return nil
}
