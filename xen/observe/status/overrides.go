package status

import (
	"slices"

	"holdfast/xen/core/todo"
	"holdfast/xen/pool/overrides"
)

// overridesToDo returns an item for each VM that a quorum override has dropped, revived or rolled back, and one for the settings.
func (r *Reporter) overridesToDo() []todo.Item {
	var items []todo.Item
	for _, change := range r.cfg.Overrides.Open() {
		kind := todo.RolledBack
		switch {
		case change.VM == 0:
			kind = todo.SettingsUndone
		case change.Kind == overrides.Dropped && r.node.FindVM(change.Name) != 0:
			kind = todo.DroppedEarlier
		case change.Kind == overrides.Dropped:
			kind = todo.Dropped
		case change.Kind == overrides.Revived:
			kind = todo.Revived
		}
		items = append(items, kind.Item(change.VMName(), "", asItem(r.cfg.Overrides.Describe(change))))
	}
	return items
}

// droppedVMs returns the names of the VMs that the pool has lost and about which no operator has decided, and the distinct causes.
func (r *Reporter) droppedVMs() (names, causes []string) {
	for _, change := range r.cfg.Overrides.Open() {
		if change.Kind == overrides.Dropped && r.node.FindVM(change.Name) == 0 {
			names, causes = append(names, change.Name), append(causes, change.Cause())
		}
	}
	slices.Sort(causes)
	return names, slices.Compact(causes)
}
