package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/snapshots"
)

// findSnapshot returns the snapshot of a plan's VM that has a name or ID.
func (m *core) findSnapshot(p *plan, key string) (*snapshots.Entry, error) {
	c := snapshots.ReadCatalogue(m.node, p.engineCommand.VM)
	if e := c.Find(key); e != nil {
		return e, nil
	}
	text := fmt.Sprintf("%s has no snapshot %q.%s", p.vm, key, suggest(key, snapshotNames(c.Snapshots)))
	return nil, refuse(model.CodeInvalid, text, api.Command("snapshot", "list", p.vm))
}

// checkIntact refuses a snapshot whose damage on this host no other can repair now. It returns a warning if its holders differ.
func (m *core) checkIntact(vm string, e *snapshots.Entry) (warning string, err error) {
	switch self, host := m.node.Self(), m.node.SelfName(); {
	case e.Damaged.Has(self) && (e.Holders &^ e.Damaged & m.heard()).Empty():
		text := fmt.Sprintf("The snapshot %s of %s is damaged on %s, and no reachable host has it intact.", e.Name, vm, host)
		return "", refuse(model.CodeInvalid, text, api.Command("snapshot", "list", vm))
	case e.Differing.Has(self):
		return fmt.Sprintf(" The snapshot DIFFERS between its hosts, and the version on %s, which is used, may be corrupt.", host), nil
	}
	return "", nil
}

func snapshotNames(entries []snapshots.Entry) (names []string) {
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

func deleteSnapshotLine(r request) string {
	return api.Command("snapshot", "delete", r.argument("vm"), cmp.Or(r.argument("snapshot"), "--all"))
}

// planDeleteSnapshot plans to record the deletion of snapshots, which their holders then carry out.
func (m *backupCommands) planDeleteSnapshot(r request) (*plan, error) {
	d := r.GetDeleteSnapshot()
	p, err := m.planForVM(model.CommandDocument, "snapshot", d.GetVm())
	if err != nil {
		return nil, err
	}
	if d.All == (d.Snapshot != "") {
		return nil, refuse(model.CodeInvalid, "Specify either one snapshot or all of them.", api.Command("snapshot", "list", p.vm))
	}
	vm, before := p.engineCommand.VM, snapshots.ReadCatalogue(m.node, p.engineCommand.VM)
	var chosen []snapshots.Entry
	var what string
	p.command = deleteSnapshotLine(r)
	if d.All {
		chosen, what = chooseAllSnapshots(p, before.Snapshots, d.Confirmed)
	} else {
		e, err := m.findSnapshot(p, d.Snapshot)
		if err != nil {
			return nil, err
		}
		chosen, what = []snapshots.Entry{*e}, fmt.Sprintf("the snapshot %s of %s", e.Name, p.vm)
	}
	p.action, p.result = "delete "+what, "Deleted "+what+"."
	p.consequence = capitalize(what) + " would be deleted on all hosts. That cannot be undone."
	if len(before.Snapshots) == 0 { // this is no refusal, so that a script can delete the VM next
		p.result = p.vm + " has no snapshots."
		p.consequence = p.vm + " has no snapshots, so nothing would be deleted."
	}
	p.progress = "The hosts are removing the files."
	p.followUp = func(ctx context.Context) error {
		pending, err := m.cfg.Snapshots.AwaitRemoval(ctx, vm)
		if err != nil || pending.Empty() {
			return err
		}
		return m.node.Do(func() { p.warning += " The space on " + events.List(m.node.MemberNames(pending)) + " is freed later." })
	}
	return p, m.rewrite(r, p, func() (model.Command, error) {
		c := snapshots.ReadCatalogue(m.node, vm)
		if c.Past != before.Past {
			return model.Command{}, errors.New("the pool no longer has the VM " + p.vm)
		}
		for _, e := range chosen {
			c.Delete(e.ID)
		}
		return snapshots.WriteCatalogue(m.node, vm, c)
	})
}

// chooseAllSnapshots returns the snapshots that a deletion of all of them means, and words for those. If the caller has said which ones
// were confirmed, the others are left out, and the plan warns of them.
func chooseAllSnapshots(p *plan, listed []snapshots.Entry, confirmed *v1.SnapshotIDs) (chosen []snapshots.Entry, what string) {
	var kept []string
	p.snapshots = &v1.SnapshotIDs{}
	for _, e := range listed {
		if confirmed != nil && !slices.Contains(confirmed.Ids, e.ID) {
			kept = append(kept, e.Name)
			continue
		}
		chosen = append(chosen, e)
		p.snapshots.Ids = append(p.snapshots.Ids, e.ID)
	}
	if len(listed) == 0 {
		return nil, "all snapshots of " + p.vm
	}
	if len(kept) == 0 {
		return chosen, fmt.Sprintf("all snapshots of %s (%s)", p.vm, events.Some(snapshotNames(chosen)))
	}
	p.warning += " These snapshots were not confirmed, and are kept: " + events.Some(kept) + "."
	return chosen, fmt.Sprintf("%d of the snapshots of %s", len(chosen), p.vm)
}

// guardSnapshots refuses to remove a VM that has snapshots from the pool. With force, it says what becomes of them.
func (m *core) guardSnapshots(p *plan, force bool) error {
	names := snapshotNames(snapshots.ReadCatalogue(m.node, p.engineCommand.VM).Snapshots)
	switch {
	case len(names) == 0:
	case force:
		p.warning += " The files of its snapshots stay on its hosts, and holdfast status says where."
	default:
		text := fmt.Sprintf("%s has snapshots: %s. Delete them first.", p.vm, events.Some(names))
		return refuse(model.CodeInvalid, text, api.Command("snapshot", "delete", p.vm, "--all"))
	}
	return nil
}

// guardLastHolder refuses to let a host leave with a snapshot that no other has intact.
func (m *core) guardLastHolder(p *plan) error {
	host := p.engineCommand.Node
	others := m.node.Members().Staying().Without(host) & m.heard()
	var only []string
	for _, c := range m.node.VMs() {
		for _, e := range snapshots.ReadCatalogue(m.node, c.VM).Snapshots {
			if e.Holders.Has(host) && (e.Intact() & others).Empty() {
				only = append(only, e.Name+" of "+m.node.VMName(c.VM))
			}
		}
	}
	if len(only) == 0 {
		return nil
	}
	advice := "Delete them, or wait until another host has them, which needs a level above none."
	if !m.heard().Has(host) {
		advice = "Bring " + p.member + " back, or delete them if it is lost for good."
	}
	text := fmt.Sprintf("These snapshots would leave the pool with %s: %s. %s", p.member, events.Some(only), advice)
	return refuse(model.CodeOnlyCopy, text, "holdfast snapshot list")
}
