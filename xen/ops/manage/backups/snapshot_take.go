package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/base/names"
	"holdfast/xen/base/units"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/space"
	"holdfast/xen/disk/view"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/settings"
	"holdfast/xen/pool/snapshots"
	"holdfast/xen/vm/guest"
)

// assumedCopyRate, in bytes per second, gives a dry run its estimate.
const assumedCopyRate int64 = 100 << 20

// snapshotSpec is what a command asks of a new snapshot.
type snapshotSpec struct {
	name         string // empty: prefix and the time
	prefix       string
	note, author string
	expiry       *time.Duration // nil: the VM's snapshot-expiry
	overLimit    bool           // the VM may have snapshots.MaxPerVM already
	// undo says that it is a step of a revert. That stays cancellable, and the snapshot's lifetime begins when it has ended.
	undo bool
	// localOnly says not to wait for the other home.
	localOnly bool
	progress  func(percent uint32) // nil: the plan gets it
	// verify has even reflinked data read, so that its bad blocks are replaced.
	verify bool
}

func (m *Commands) inspectTakeSnapshot(ctx context.Context, r runner.Request) (runner.Planner, error) {
	take := r.GetTakeSnapshot()
	spec := snapshotSpec{name: take.GetName(), note: take.GetNote(), author: r.Principal.Name}
	if take != nil && take.ExpireSeconds != nil {
		spec.expiry = new(time.Duration(*take.ExpireSeconds) * time.Second)
	}
	cost, obstacle := m.cfg.Snapshots.Check(take.GetVm())
	var other model.NodeID
	var why string
	if r.DryRun { // the operation reports what has really happened
		other, why = m.cfg.Snapshots.CheckOtherHome(ctx, take.GetVm())
	}
	return func(runner.Request) (*runner.Plan, error) {
		p, err := m.planTakeSnapshot(take.GetVm(), spec)
		if err != nil {
			return nil, err
		}
		if obstacle != nil {
			return nil, runner.Refuse(model.CodeFailed, fmt.Sprintf("%s cannot store a snapshot of %s: %v.", m.node.SelfName(), p.VM, obstacle), "")
		}
		if why != "" {
			p.Warning += fmt.Sprintf(" %s would not get the snapshot yet: %s.", m.node.MemberName(other), why)
		}
		p.Impact = fmt.Sprintf("%s The snapshot shares its data with %s, and grows to at most %s as that is overwritten.",
			runner.NoImpact, p.VM, units.Size(cost.Shared))
		if cost.Shared == 0 {
			p.Impact = fmt.Sprintf("%s The disks of %s are empty, so the snapshot takes almost no space.", runner.NoImpact, p.VM)
		}
		if cost.Written > 0 {
			p.Impact = fmt.Sprintf("%s cannot use reflinks for %s, so it copies up to %s, which takes about %s at %s/s. The VM's disks are slower meanwhile.",
				m.node.SelfName(), p.VM, units.Size(cost.Written), events.Duration(time.Duration(1+cost.Written/assumedCopyRate)*time.Second),
				units.Size(assumedCopyRate))
		}
		return p, nil
	}, nil
}

func (m *Commands) planTakeSnapshot(vm string, spec snapshotSpec) (*runner.Plan, error) {
	p, err := m.PlanForVM(0, "snapshot", vm)
	if err != nil {
		return nil, err
	}
	p.Command, p.Action, p.Local = api.Command("snapshot", "take", vm), "take a snapshot of "+vm, true
	if lifetime := m.lifetime(p, spec); lifetime > 0 {
		p.Warning = " It expires after " + events.Duration(lifetime) + "."
	}
	p.Run = func(ctx context.Context) error {
		e, err := m.takeSnapshot(ctx, p, spec)
		if errors.Is(err, snapshots.ErrNotListed) {
			answer := runner.Incomplete(p, events.NamedSentence(snapshots.ErrNotListed.Error()))
			answer.Next = api.Command("snapshot", "list", vm)
			return runner.AnswerError{Answer: answer}
		}
		p.Result = fmt.Sprintf("Took the snapshot %s of %s.", e.Name, vm)
		return err
	}
	return p, cmp.Or(m.checkImage(p), m.checkSnapshot(p, spec))
}

func (m *Commands) lifetime(p *runner.Plan, spec snapshotSpec) time.Duration {
	if spec.expiry != nil {
		return *spec.expiry
	}
	return m.cfg.Placement.Policies().VM(m.node.DefinedName(p.EngineCommand.VM)).SnapshotExpiry
}

// checkSnapshot returns why the pool cannot list another snapshot of a plan's VM, or nil.
func (m *Commands) checkSnapshot(p *runner.Plan, spec snapshotSpec) error {
	c, list := snapshots.ReadCatalogue(m.node, p.EngineCommand.VM), api.Command("snapshot", "list", p.VM)
	switch invalid, host := names.Check(spec.name), m.node.SelfName(); {
	case spec.name != "" && invalid != nil:
		return m.Invalid(invalid)
	case strings.ContainsFunc(spec.note, unicode.IsControl):
		return runner.Refuse(model.CodeInvalid, "The note must be one line of text.", "")
	case !m.node.Decides():
		return m.Explain(p, model.CodeNoQuorum, "")
	case c.Find(spec.name) != nil:
		return runner.Refuse(model.CodeExists, fmt.Sprintf("%s already has a snapshot %s. Choose another name.", p.VM, spec.name), list)
	case len(c.Snapshots) >= snapshots.MaxPerVM && !spec.overLimit:
		return runner.Refuse(model.CodeTooLarge, fmt.Sprintf("%s has reached the limit of %d snapshots. Delete some first.", p.VM, snapshots.MaxPerVM), list)
	case !snapshots.HasRoom(m.node, p.EngineCommand.VM):
		return runner.Refuse(model.CodeTooLarge, runner.Capitalize(snapshots.ErrCatalogueFull.Error())+". Delete some first.", list)
	case m.node.Members().Leaving.Has(m.node.Self()):
		return runner.Refuse(model.CodeUnavailable, host+" is leaving the pool, and takes no snapshots. Wait until "+p.VM+" has moved.", "holdfast status")
	}
	return nil
}

// snapshotName returns the name of a snapshot that is taken now.
func (m *Commands) snapshotName(p *runner.Plan, spec snapshotSpec) string {
	c := snapshots.ReadCatalogue(m.node, p.EngineCommand.VM)
	base := spec.prefix + time.Now().In(settings.Read(m.node).Zone).Format("20060102-150405")
	name := base
	for i := 2; c.Find(name) != nil; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	return cmp.Or(spec.name, name)
}

// takeSnapshot takes one of a plan's VM on this host. It must not be called in the loop.
func (m *Commands) takeSnapshot(ctx context.Context, p *runner.Plan, spec snapshotSpec) (snapshots.Entry, error) {
	e, err := m.storeSnapshot(ctx, p, spec)
	switch {
	case errors.As(err, new(runner.AnswerError)) || errors.Is(err, snapshots.ErrNotListed):
		return e, err
	case errors.Is(err, view.ErrFull):
		return e, fmt.Errorf("the snapshot of %s failed: there was no space for the data that the VM overwrote meanwhile", p.VM)
	case errors.Is(err, disk.ErrWrong) && spec.undo:
		return e, fmt.Errorf("the present disks of %s cannot be kept without --discard-present: %w", p.VM, err)
	case err != nil:
		return e, fmt.Errorf("the snapshot of %s failed: %s", p.VM, ExplainBackupFailure(ctx, err, nil))
	}
	m.warn(p, m.announceLost("The snapshot "+e.Name, p.VM, e.Lost))
	if !spec.localOnly {
		m.awaitOtherHome(ctx, p, e.ID)
	}
	return e, nil
}

func (m *Commands) storeSnapshot(ctx context.Context, p *runner.Plan, spec snapshotSpec) (snapshots.Entry, error) {
	if err := m.ConfirmExposed(ctx, p); err != nil {
		return snapshots.Entry{}, err
	}
	grant, err := m.cfg.Volumes.Space().Admit(space.Request{Image: p.VM})
	if err != nil {
		return snapshots.Entry{}, err
	}
	defer grant.Release()
	r := snapshots.Request{Commit: ctx.Err}
	if !spec.undo && p.Record != nil {
		r.Commit = p.Record.Commit
	}
	r.Note, r.Author, r.Progress, r.Room = spec.note, spec.author, p.SetPercent, grant.Use
	if spec.progress != nil {
		r.Progress = spec.progress
	}
	r.Verify = spec.verify
	if vm, _ := runner.InLoop(m.node, func() *guest.VM { return m.cfg.Guests.Find(p.EngineCommand.VM) }); vm != nil && vm.Volume() != nil {
		vm.Volume().TrimIntent()
	}
	image, manifest, err := m.committedImage(ctx, p, 0, func() error {
		r.Owner = claim.Owner{Name: m.node.DefinedName(p.EngineCommand.VM), VM: p.EngineCommand.VM, Past: m.node.Pool().Past(p.EngineCommand.VM)}
		definition, _ := m.node.Definition(p.EngineCommand.VM)
		r.Gen, r.Predecessors = m.node.Pool().VM(p.EngineCommand.VM).Gen, predecessors(definition.Disks)
		r.Name, r.Lifetime = m.snapshotName(p, spec), m.lifetime(p, spec)
		if spec.undo {
			r.LifetimeSeconds, r.Lifetime = uint32(r.Lifetime/time.Second), 0
		}
		p.Progress = "The snapshot is being stored on " + m.node.SelfName() + "."
		return m.checkSnapshot(p, spec)
	})
	if err != nil {
		return snapshots.Entry{}, err
	}
	r.Manifest.Manifest = manifest
	return m.cfg.Snapshots.Take(ctx, image, r)
}

// awaitOtherHome waits until both homes have a snapshot, or else adds a warning to the plan. It must not be called in the loop.
func (m *Commands) awaitOtherHome(ctx context.Context, p *runner.Plan, id string) {
	p.Percent.Store(nil)
	m.node.Post(func() { p.Progress = "The snapshot is taken, and is being copied to the other host." })
	host, why := m.cfg.Snapshots.AwaitOtherHome(ctx, p.EngineCommand.VM, id, p.SetPercent)
	if why != "" {
		_ = m.node.Do(func() {
			p.Warning += fmt.Sprintf(" %s does not have the snapshot yet: %s.", m.node.MemberName(host), why)
		})
	}
}
