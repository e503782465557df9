package backups

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/base/units"
	"holdfast/xen/disk/space"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/ops/replace"
	"holdfast/xen/pool/snapshots"
)

// revertedTo returns the snapshot that a request names, or an empty entry.
func (m *Commands) revertedTo(r runner.Request) snapshots.Entry {
	if id := m.node.FindVM(r.Argument("vm")); id != 0 {
		snapshots := snapshots.ReadCatalogue(m.node, id)
		if entry := snapshots.Find(r.Argument("snapshot")); entry != nil {
			return *entry
		}
	}
	return snapshots.Entry{}
}

func (m *Commands) hostOfRevert(r runner.Request) string {
	vm, entry := r.Argument("vm"), m.revertedTo(r)
	ready := m.readyToReplace(new(m.node.Pool().VM(m.node.FindVM(vm))))
	return m.hostOfReplacement(vm, cmp.Or(entry.Sources(ready), entry.Holders))
}

// inspectRevert reads the snapshot's manifest.
func (m *Commands) inspectRevert(ctx context.Context, r runner.Request) (runner.Planner, error) {
	m.CheckCopies(ctx, r.Argument("vm"))
	entry, err := runner.InLoop(m.node, func() snapshots.Entry { return m.revertedTo(r) })
	if err != nil {
		return nil, err
	}
	stored, unreadable := m.cfg.Volumes.Snapshots().Open(entry.ID)
	var staged int64
	var obstacle error
	if unreadable == nil {
		defer stored.Close() // it was only read
		staged = m.cfg.Volumes.Snapshots().CopyCost(&stored.Manifest)
		obstacle = m.checkDisksToReplace(ctx, r.Argument("vm"), spaceToStage(staged), r.GetRevertSnapshot().DiscardPresent)
	}
	copied := staged
	if r.DryRun && copied == 0 { // the stage shares the snapshot's blocks, but a disk on LVM cannot
		cost, _ := m.cfg.Volumes.Space().Check(space.Request{Image: r.Argument("vm")})
		copied = cost.Written
	}
	return func(r runner.Request) (*runner.Plan, error) {
		asked := r.GetRevertSnapshot()
		p, err := m.PlanForVM(0, "snapshot", asked.Vm)
		if err != nil {
			return nil, err
		}
		what, list := "the snapshot "+entry.Name, api.Command("snapshot", "list", p.VM)
		p.Command, p.Action = revertLine(r), "revert "+p.VM+" to "+what
		switch now, err := m.findSnapshot(p, asked.Snapshot); {
		case err != nil:
			return nil, err
		case now.ID != entry.ID:
			return nil, m.Explain(p, model.CodeChanged, "")
		case now.Holders.Empty():
			return nil, runner.Refuse(model.CodeInvalid, fmt.Sprintf("No host has %s any more.", what), list)
		case (now.Holders & m.node.Pool().VM(p.EngineCommand.VM).Homes).Empty():
			return nil, runner.Refuse(model.CodeOtherHomeNotReady, fmt.Sprintf("Neither host of %s has %s yet.", p.VM, what), list)
		case unreadable != nil:
			return nil, runner.Refuse(model.CodeInvalid, fmt.Sprintf("%s cannot read %s: %v.", m.node.SelfName(), what, unreadable), list)
		case copied > 0 && r.DryRun:
			p.Warning = fmt.Sprintf(" %s cannot use reflinks, so %s is off while its data, about %s, is copied.", m.node.SelfName(), p.VM, units.Size(copied))
		}
		warning, err := m.checkIntact(p.VM, &entry)
		if err != nil {
			return nil, err
		}
		p.Warning += warning
		err = m.planReplacement(r, p, replacement{
			Source:   replace.Source{What: what, Snapshot: entry.ID, Bytes: staged},
			manifest: &stored.Manifest.Manifest, predecessors: stored.Predecessors, discardPresent: asked.DiscardPresent,
			instead: fmt.Sprintf("Or start a new VM from the snapshot now: holdfast clone %s NAME --snapshot %s", p.VM, entry.Name),
		})
		return p, cmp.Or(err, obstacle)
	}, nil
}

func revertLine(r runner.Request) string {
	line := runner.Typed("snapshot revert {vm} {snapshot}")(r)
	if r.GetRevertSnapshot().GetDiscardPresent() {
		line += " --discard-present"
	}
	return line
}
