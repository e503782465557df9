// Package physmap keeps a twin's physical memory map equal to that of its guest.
//
//	guest ──► Tracker ── pages, absent ranges ──► Mirror ──► twin
//
// A guest's map changes while it runs: the balloon driver returns single pages, firmware relocates RAM, and the device model moves video
// memory with its PCI window. The package never touches the content of a page.
//
// # Ballooning
//
// While the balloon is moving, each checkpoint of a small guest looks up all its frames. For a large guest that would take seconds, so
// the two directions are treated differently:
//
//   - A frame that gets memory must be in the very next checkpoint. Since Xen 4.19 it is in the dirty log. Before, it can only be in a
//     hole of the map, so the pause looks up the holes.
//   - A frame that loses its memory may stay in the twin for some seconds, as it does for good in Xen's live migration: the guest does
//     not use it. Tracker.Search finds it while the guest runs, unless it is dirty and so found at once.
//
// Before Xen 4.19, the dirty log does not mark a newly populated frame. If the guest gives up a frame and takes it back between two
// checkpoints, that leaves no trace. Holdfast therefore recopies all memory whenever the balloon gets a new target before it has
// reached the previous one, and whenever the number of pages rises before the search for those that were given up has ended.
package physmap
