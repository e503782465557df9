// Package physmap keeps a twin's physical memory map equal to that of its guest.
//
//	guest ──► Tracker ── pages, absent ranges ──► Mirror ──► twin
//
// A guest's map changes while it runs: the balloon driver returns single pages, firmware relocates RAM, and the device model moves video
// memory with its PCI window. The package never touches the content of a page.
//
// # Ballooning
//
// While the balloon is moving, each checkpoint rereads the guest's memory map, which lengthens the pause.
//
// Before Xen 4.19, the dirty log does not mark a newly populated frame. If the guest gives up a frame and takes it back between two
// checkpoints, that leaves no trace. Holdfast therefore recopies all memory whenever the balloon gets a new target before it has
// reached the previous one.
package physmap
