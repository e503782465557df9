package transparent

import "holdfast/xen/hypervisor/state"

// grantTable is an array of struct grant_entry_v1: flags, domain and frame, of 2, 2 and 4 bytes (grant_table.h).
type grantTable []byte

const (
	grantBytes     = 8
	reservedGrants = 8 // the toolstack's, for xenstore and the console

	grantType     = 3
	grantAccess   = 1 // a type
	grantReadOnly = 1 << 2
	grantReading  = 1 << 3 // Xen sets these two while a backend uses the page
	grantWriting  = 1 << 4
)

// writable returns the frame that a reference lets dom0 write.
func (g grantTable) writable(ref uint32) (state.Frame, bool) {
	if ref < reservedGrants || int(ref) >= len(g)/grantBytes {
		return 0, false
	}
	entry := g[int(ref)*grantBytes:]
	return state.Frame(order.Uint32(entry[4:])), order.Uint16(entry)&(grantType|grantReadOnly) == grantAccess && order.Uint16(entry[2:]) == 0
}

// appendMapped appends the frames that a backend has mapped for writing. Xen's dirty log marks them only when they are unmapped.
func (g grantTable) appendMapped(frames []state.Frame) []state.Frame {
	for at := reservedGrants * grantBytes; at+grantBytes <= len(g); at += grantBytes {
		if g[at]&grantWriting != 0 {
			frames = append(frames, state.Frame(order.Uint32(g[at+4:])))
		}
	}
	return frames
}

// restore writes the table into a twin, where no backend uses any page yet.
func (g grantTable) restore(p *physical, frames []state.Frame) {
	for i, f := range frames {
		page := p.page(f)
		for at := 0; at < state.PageBytes; at += grantBytes {
			if from := i*state.PageBytes + at; from >= reservedGrants*grantBytes {
				order.PutUint64(page[at:], order.Uint64(g[from:])&^(grantReading|grantWriting))
			}
		}
	}
}
