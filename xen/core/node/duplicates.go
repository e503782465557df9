package node

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// Duplicates returns the names and devices that two VMs have, which earlier releases did not prevent. The caller must not change
// the slice.
func (r *reader) Duplicates() []pool.Duplicate { return r.duplicates }

// repeatsName reports whether a VM with a lower number has the same name.
func (r *reader) repeatsName(id model.VMID) bool {
	return slices.ContainsFunc(r.duplicates, func(d pool.Duplicate) bool { return d.Second.VM == id && d.Second.Kind == pool.ResourceName })
}

// Namesakes returns the other VMs that have the same name in their definition.
func (r *reader) Namesakes(id model.VMID) []model.VMID {
	var vms []model.VMID
	for _, d := range r.duplicates {
		if d.First.Kind == pool.ResourceName && d.First.Name == r.DefinedName(id) {
			vms = append(vms, d.First.VM, d.Second.VM)
		}
	}
	return slices.DeleteFunc(vms, func(vm model.VMID) bool { return vm == id })
}

// findDuplicates follows a change of the pool's state. The search decodes every definition, so it is repeated only if one has changed.
func (n *Node) findDuplicates() {
	var documents []model.Document
	for _, c := range n.VMs() {
		documents = append(documents, n.Document(model.DocumentKey{VM: c.VM, Number: DocumentDefinition}), n.Document(PendingConfigKey(c.VM)))
	}
	if !slices.Equal(documents, n.searched) {
		n.searched = documents
		n.duplicates = n.Pool().Duplicates()
	}
}
