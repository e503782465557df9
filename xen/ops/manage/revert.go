package manage

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/base/units"
	"holdfast/xen/disk/space"
	"holdfast/xen/ops/replace"
	"holdfast/xen/pool/snapshots"
)

// revertedTo returns the snapshot that a request names, or an empty entry.
func (m *backupCommands) revertedTo(r request) snapshots.Entry {
	if id := m.node.FindVM(r.argument("vm")); id != 0 {
		snapshots := snapshots.ReadCatalogue(m.node, id)
		if entry := snapshots.Find(r.argument("snapshot")); entry != nil {
			return *entry
		}
	}
	return snapshots.Entry{}
}

func (m *backupCommands) hostOfRevert(r request) string {
	vm, entry := r.argument("vm"), m.revertedTo(r)
	ready := m.readyToReplace(new(m.node.Pool().VM(m.node.FindVM(vm))))
	return m.hostOfReplacement(vm, cmp.Or(entry.Sources(ready), entry.Holders))
}

// inspectRevert reads the snapshot's manifest.
func (m *backupCommands) inspectRevert(ctx context.Context, r request) (planner, error) {
	m.checkCopies(ctx, r.argument("vm"))
	entry, err := inLoop(m.node, func() snapshots.Entry { return m.revertedTo(r) })
	if err != nil {
		return nil, err
	}
	stored, unreadable := m.cfg.Volumes.Snapshots().Open(entry.ID)
	var staged int64
	var obstacle error
	if unreadable == nil {
		defer stored.Close() // it was only read
		staged = m.cfg.Volumes.Snapshots().CopyCost(&stored.Manifest)
		obstacle = m.checkDisksToReplace(ctx, r.argument("vm"), spaceToStage(staged), r.GetRevertSnapshot().DiscardPresent)
	}
	copied := staged
	if r.DryRun && copied == 0 { // the stage shares the snapshot's blocks, but a disk on LVM cannot
		cost, _ := m.cfg.Volumes.Space().Check(space.Request{Image: r.argument("vm")})
		copied = cost.Written
	}
	return func(r request) (*plan, error) {
		asked := r.GetRevertSnapshot()
		p, err := m.planForVM(0, "snapshot", asked.Vm)
		if err != nil {
			return nil, err
		}
		what, list := "the snapshot "+entry.Name, api.Command("snapshot", "list", p.vm)
		p.command, p.action = revertLine(r), "revert "+p.vm+" to "+what
		switch now, err := m.findSnapshot(p, asked.Snapshot); {
		case err != nil:
			return nil, err
		case now.ID != entry.ID:
			return nil, m.explain(p, model.CodeChanged, "")
		case now.Holders.Empty():
			return nil, refuse(model.CodeInvalid, fmt.Sprintf("No host has %s any more.", what), list)
		case (now.Holders & m.node.Pool().VM(p.engineCommand.VM).Homes).Empty():
			return nil, refuse(model.CodeOtherHomeNotReady, fmt.Sprintf("Neither host of %s has %s yet.", p.vm, what), list)
		case unreadable != nil:
			return nil, refuse(model.CodeInvalid, fmt.Sprintf("%s cannot read %s: %v.", m.node.SelfName(), what, unreadable), list)
		case copied > 0 && r.DryRun:
			p.warning = fmt.Sprintf(" %s cannot use reflinks, so %s is off while its data, about %s, is copied.", m.node.SelfName(), p.vm, units.Size(copied))
		}
		warning, err := m.checkIntact(p.vm, &entry)
		if err != nil {
			return nil, err
		}
		p.warning += warning
		err = m.planReplacement(r, p, replacement{
			Source:   replace.Source{What: what, Snapshot: entry.ID, Bytes: staged},
			manifest: &stored.Manifest.Manifest, predecessors: stored.Predecessors, discardPresent: asked.DiscardPresent,
			instead: fmt.Sprintf("Or start a new VM from the snapshot now: holdfast clone %s NAME --snapshot %s", p.vm, entry.Name),
		})
		return p, cmp.Or(err, obstacle)
	}, nil
}

func revertLine(r request) string {
	line := typed("snapshot revert {vm} {snapshot}")(r)
	if r.GetRevertSnapshot().GetDiscardPresent() {
		line += " --discard-present"
	}
	return line
}
