package ftbench

import "holdfast/xen/hypervisor/state"

// copyPages copies pages out of a guest in the same way as package capture.
func copyPages(pages *state.Pages, frames []state.Frame, page func(i int) []byte) {
	pages.AddAll(frames, page)
}
