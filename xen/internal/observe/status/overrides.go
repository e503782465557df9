package status

import "holdfast/xen/internal/pool/overrides"

// overridesToDo returns an item for each VM that a quorum override has dropped, revived or rolled back.
func (r *Reporter) overridesToDo() []string {
	var todo []string
	for _, change := range r.cfg.Overrides.Open() {
		todo = append(todo, asItem(r.cfg.Overrides.Describe(change)))
	}
	return todo
}

// droppedVMs returns the names of the VMs that an override has dropped, and about which no operator has decided.
func (r *Reporter) droppedVMs() []string {
	var names []string
	for _, change := range r.cfg.Overrides.Open() {
		if change.Kind == overrides.Dropped && r.node.FindVM(change.Name) == 0 {
			names = append(names, change.Name)
		}
	}
	return names
}
