package mirror

import "holdfast/engine/model"

// Partner returns the host of the other copy.
func (p *Primary) Partner() model.NodeID { return p.partner }

// Rehome makes partner the host of the other copy, in place of one whose copy is no part of the VM any
// more. A session with that one ends. The new host's copy begins with all extents marked, so that
// everything is copied to it.
func (p *Primary) Rehome(now model.Time, partner model.NodeID, out *model.Effects) {
	p.closeSession()
	p.partner = partner
	p.missed.markUnverified(p.marked.Bitmap)
	p.settle(now, out)
}
