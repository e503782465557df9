package events

import (
	"cmp"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/layout"
)

// nameSectors rewrites a notice's detail about sectors, which the engine counts through all disks, as the guest counts them.
func nameSectors(n *node.Node, vm model.VMID, detail string) string {
	var count, first int64
	if _, err := fmt.Sscanf(detail, "%d sectors from %d on", &count, &first); err != nil {
		return detail
	}
	definition, _ := n.Definition(vm)
	if definition.Disks == nil {
		return detail
	}
	disks := definition.Disks.All()
	parts, _ := new(definition.Disks.Layout()).Parts() // an invalid layout has none
	index, offset, size := layout.Locate(parts, first*layout.Sector)
	if size == 0 || index >= len(disks) {
		return "a part that the VM does not use"
	}
	return archive.DescribeRange(cmp.Or(disks[index].Name, "disk"), offset, min(size, count*layout.Sector))
}
