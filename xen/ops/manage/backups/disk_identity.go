package backups

import (
	"fmt"

	"holdfast/xen/disk/archive"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/runner"
)

// A disk's name can be used again after its removal. The name and the number of removed disks that had it identify a disk for all time.

// predecessors returns that number for each of a VM's disks.
func predecessors(disks *hypervisor.Disks) (counts []int) {
	for _, d := range disks.All() {
		count := 0
		for _, removed := range disks.Removed {
			if removed.Name == d.Name {
				count++
			}
		}
		counts = append(counts, count)
	}
	return counts
}

// matchDisks returns the index of the VM's disk for each disk of a source, or -1. theirs are the source's predecessors. Backups and the
// snapshots of earlier releases have none, so they are matched by name, and the plan gets a warning where that is ambiguous.
func (m *Commands) matchDisks(p *runner.Plan, disks []archive.Disk, theirs []int, source string) []int {
	definition, _ := m.node.Definition(p.EngineCommand.VM)
	indexes, ours := diskIndexes(disks, m.archiveDisks(definition)), predecessors(definition.Disks)
	known := len(theirs) == len(disks)
	for i, index := range indexes {
		switch {
		case index < 0:
		case known && theirs[i] != ours[index]:
			indexes[i] = -1
			p.Warning += fmt.Sprintf(" The present %s is not the disk that had this name in %s.", disks[i].Name, source)
		case !known && ours[index] > 0:
			p.Warning += fmt.Sprintf(" Disk %s is overwritten, although %s may have a DIFFERENT, removed disk of that name.", disks[i].Name, source)
		}
	}
	return indexes
}
