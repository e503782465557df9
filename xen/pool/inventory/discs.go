package inventory

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/vm/guestconfig"
)

// SetDiscs records the IDs of the pool's ISO images that this host has.
func (inv *Inventory) SetDiscs(ids []string) { inv.discs[inv.node.Self()] = ids }

// ListsDisc reports whether the pool still has the ISO image with an ID. Package discs owns the document.
func ListsDisc(documents node.Documents, id string) bool {
	type image struct {
		ID string `json:"id"`
	}
	var catalogue struct {
		Images []image `json:"images"`
	}
	documents.Read(model.DocumentKey{Number: node.DocumentDiscs}, &catalogue)
	return slices.Contains(catalogue.Images, image{id})
}

// lacksDisc says that a host lacks one of the pool's images that a VM has in a drive, or returns "". The guest would find that drive
// empty, and may need it to boot. An image that was deleted is no obstacle: the drive is empty on every host.
func (inv *Inventory) lacksDisc(host model.NodeID, vm string) string {
	if inv.node.Document(model.DocumentKey{Number: node.DocumentDiscs}).Revision == 0 {
		return ""
	}
	held, reported := inv.discs[host]
	c := inv.node.Pool().VM(inv.node.FindVM(vm))
	spec := inv.Spec(c.VM)
	if !reported || spec == nil || c.Level == model.LevelNone {
		return ""
	}
	for _, drive := range spec.CDDrives {
		if id, name := guestconfig.PoolDisc(drive.Target); id != "" && !slices.Contains(held, id) && ListsDisc(inv.node, id) {
			return "it does not have the disc " + name + " (see holdfast iso list, or eject the disc)"
		}
	}
	return ""
}
