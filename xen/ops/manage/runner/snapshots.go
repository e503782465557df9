package runner

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/snapshots"
)

func SnapshotNames(entries []snapshots.Entry) (names []string) {
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

// GuardSnapshots refuses to remove a VM that has snapshots from the pool. With force, it says what becomes of them.
func (m *Core) GuardSnapshots(p *Plan, force bool) error {
	names := SnapshotNames(snapshots.ReadCatalogue(m.node, p.EngineCommand.VM).Snapshots)
	switch {
	case len(names) == 0:
	case force:
		p.Warning += " The files of its snapshots stay on its hosts, and holdfast status says where."
	default:
		text := fmt.Sprintf("%s has snapshots: %s. Delete them first.", p.VM, events.Some(names))
		return Refuse(model.CodeInvalid, text, api.Command("snapshot", "delete", p.VM, "--all"))
	}
	return nil
}

// GuardLastHolder refuses to let a host leave with a snapshot that no other has intact.
func (m *Core) GuardLastHolder(p *Plan) error {
	host := p.EngineCommand.Node
	others := m.node.Members().Staying().Without(host) & m.Heard()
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
	if !m.Heard().Has(host) {
		advice = "Bring " + p.Member + " back, or delete them if it is lost for good."
	}
	text := fmt.Sprintf("These snapshots would leave the pool with %s: %s. %s", p.Member, events.Some(only), advice)
	return Refuse(model.CodeOnlyCopy, text, "holdfast snapshot list")
}
