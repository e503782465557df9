package manage

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/node"
)

// staleDisks are the devices of a guest that were out of date when it was forgotten. The pool keeps a list of them in a document,
// so that protect does not boot old data without being told to.
type staleDisks struct {
	VM      string       `json:"vm"`
	Host    model.NodeID `json:"host"`
	Devices []string     `json:"devices"`
	// Newest says, for people, where the newest data was left.
	Newest string `json:"newest"`
}

var staleDisksKey = model.DocumentKey{Number: node.DocumentStaleDisks}

// maxStaleDisksBytes is how much the names in the list may take, so that its JSON stays within model.MaxDocument.
const maxStaleDisksBytes = model.MaxDocument / 4

func (m *core) staleDisks() (all []staleDisks) {
	m.node.Read(staleDisksKey, &all)
	return all
}

// overlaps reports whether two entries name the same device.
func (s *staleDisks) overlaps(other staleDisks) bool {
	return s.Host == other.Host && slices.ContainsFunc(s.Devices, func(path string) bool { return slices.Contains(other.Devices, path) })
}

// updateStale returns the list without earlier entries about a guest's devices, and with a new one if they are stale. If it gets
// too long, the oldest entries are dropped.
func updateStale(all []staleDisks, disks *staleDisks, stale bool) []staleDisks {
	all = slices.DeleteFunc(all, disks.overlaps)
	if stale {
		all = append(all, *disks)
	}
	size := 0
	for i, s := range slices.Backward(all) {
		if size += len(fmt.Sprint(s)); size > maxStaleDisksBytes && i < len(all)-1 {
			return all[i+1:]
		}
	}
	return all
}

// findStale returns the entry of the list that has one of a guest's devices on this host, or nil. It must not be called in the loop.
func findStale(all []staleDisks, self model.NodeID, disks *hypervisor.Disks) *staleDisks {
	for _, s := range all {
		if s.Host == self && slices.ContainsFunc(s.Devices, func(path string) bool { return usesDevice(disks.All(), self, path) }) {
			return &s
		}
	}
	return nil
}
