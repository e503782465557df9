package inventory

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
)

const arrayCheckInterval = 10 * time.Second

// DegradedArrays returns the names of a member's software RAID arrays that lack a disk. For another member that is its last report.
func (inv *Inventory) DegradedArrays(id model.NodeID) []string { return inv.degraded[id] }

// watchArrays is not for the loop.
func (inv *Inventory) watchArrays() {
	for {
		arrays := readDegradedArrays(inv.cfg.Root)
		inv.node.Post(func() { inv.noteArrays(arrays) })
		if !inv.node.Tick(arrayCheckInterval) {
			return
		}
	}
}

func (inv *Inventory) noteArrays(degraded []string) {
	n := inv.node
	if slices.Equal(degraded, inv.degraded[n.Self()]) {
		return
	}
	inv.degraded[n.Self()] = degraded
	if len(degraded) > 0 {
		inv.cfg.Events.Say(events.RAIDDegraded, "", n.SelfName(), events.List(degraded))
	} else {
		inv.cfg.Events.Say(events.RAIDRestored, "", n.SelfName())
	}
}

// readDegradedArrays reads md's count of missing disks, which includes one that is still being rebuilt.
func readDegradedArrays(root string) (names []string) {
	devices, _ := filepath.Glob(filepath.Join(root, "sys/block/md*"))
	for _, device := range devices {
		missing, err := os.ReadFile(filepath.Join(device, "md/degraded")) // only a running array with redundancy has the file
		if err == nil && strings.TrimSpace(string(missing)) != "0" {
			names = append(names, filepath.Base(device))
		}
	}
	return names
}
