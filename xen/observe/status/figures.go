package status

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

// Figures are the cost of a VM, the state of its recovery copy, and the load of its guest. Each may be nil.
type Figures struct {
	VM       pool.Config
	Cost     *v1.Cost
	Recovery *v1.Recovery

	Domain        hypervisor.Domain // in which the guest runs on this host
	CPUPercent    *float32
	MirroredDisks *hypervisor.Traffic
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
		if c.Primary == w.self {
			w.addLoad(&f)
		}
		if f.Cost != nil || f.Recovery != nil || f.Domain != nil {
			all = append(all, f)
		}
	}
	return all
}

// addLoad adds the figures of a VM's guest, if that runs on this host.
func (w *view) addLoad(f *Figures) {
	v := w.cfg.Guests.Find(f.VM.VM)
	if v == nil {
		return
	}
	if f.Domain = v.State().Domain; f.Domain == nil {
		return
	}
	if disks := v.Volume(); disks != nil {
		f.MirroredDisks = new(disks.Traffic())
	}
	load, spec := w.cfg.Inventory.Load(), w.cfg.Inventory.Spec(f.VM.VM)
	if load == nil || spec == nil || spec.VCPUs == 0 {
		return
	}
	if busy, measured := load.Domains[v.Definition().Name]; measured {
		f.CPUPercent = new(min(100*busy/float32(spec.VCPUs), 100))
	}
}
