package campaign

import (
	"os"
	"path/filepath"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

// demandEqualCopies checks the first disk of each VM that runs redundantly. The other checks accept a copy that has every write of the
// VM, even if it also has some that the VM has given up.
func (w *world) demandEqualCopies(claim *v1.StatusResponse) {
	const limit = 20 * time.Second // they differ while a write is in flight
	for _, claimed := range claim.Vms {
		v, primary, second := w.vm(claimed.Name), w.named(claimed.RunsOn), w.named(claimed.OtherCopy)
		if claimed.State != v1.VM_REDUNDANT || primary == nil || second == nil || w.configs[v.name].Shared || len(claimed.Disks) == 0 {
			continue
		}
		if w.hasLostBlock(claim, claimed) { // neither copy serves the bytes that it has there
			continue
		}
		var one, other *write
		equal := w.poll(limit, func() bool {
			w.quiesce()
			one, other = w.firstDifference(w.firstDiskOf(v, primary), w.firstDiskOf(v, second), int(claimed.Disks[0].Bytes))
			return one == other
		})
		if !equal {
			w.violate(RuleRedundant, "%s said REDUNDANT, but the copy of %s on %s has %v where the one on %s has %v",
				claim.By, v.name, primary.label, one, second.label, other)
		}
	}
}

// firstDifference returns the writes in the first slot in which two files differ, or nil twice. Both may be larger than their disk,
// after an interrupted grow. A file that is missing is no difference, because the test does not know the path of every copy.
func (w *world) firstDifference(path, otherPath string, diskBytes int) (one, other *write) {
	data, _ := os.ReadFile(path)
	otherData, _ := os.ReadFile(otherPath)
	for at := 0; at+slotSize <= min(diskBytes, len(data), len(otherData)); at += slotSize {
		if one, other = w.decode(data[at:]), w.decode(otherData[at:]); one != other {
			return one, other
		}
	}
	return nil, nil
}

// firstDiskOf is like copyOf, but also finds the disk of a VM that was created or imported. That fails if its name was used before.
func (w *world) firstDiskOf(v *vm, m *machine) string {
	path := w.copyOf(v, m)
	imported, _ := filepath.Glob(filepath.Join(m.storage.Copies(), ".imported", v.name+"-????????", firstDisk+".raw")) // the pattern is valid
	if path == "" && v.current.host == nil && len(imported) == 1 {
		return imported[0]
	}
	return path
}
