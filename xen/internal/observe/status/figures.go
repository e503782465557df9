package status

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// Figures are what a status says about the cost of a VM and about its recovery copy. Either may be nil.
type Figures struct {
	VM       pool.Config
	Cost     *v1.Cost
	Recovery *v1.Recovery
}

// Figures returns those that this host measures itself, without building a status. A recovery copy is measured by the VM's host,
// and by its own host while that one is unreachable.
func (r *Reporter) Figures() (all []Figures) {
	w := r.view()
	for i, c := range w.pool.VMs() {
		f := Figures{VM: c}
		if c.Primary == w.self && c.Level == model.LevelFT {
			f.Cost = w.describeVM(i).Cost
		}
		if c.Recovery != model.NoNode && (c.Primary == w.self || c.Recovery == w.self && !w.heard.Has(c.Primary)) {
			f.Recovery = r.Recovery(&c)
		}
		if f.Cost != nil || f.Recovery != nil {
			all = append(all, f)
		}
	}
	return all
}
