package daemon

import "holdfast/engine/model"

// replay is what the pool's log said when the daemon started. The engine applies the log anew at each start and reports
// what it finds, but an earlier daemon has made the events for that. It belongs to the loop.
type replay struct {
	done        bool                     // the engine's first step, which applies the log, is over
	forgotten   map[model.VMID]model.Gen // VMs that were forgotten, and in which generation
	off         map[model.VMID]model.Gen // VMs that were off and had no guest here
	maintenance bool                     // this host was in maintenance, and still is
	evacuated   bool                     // and it had no guest
}

// update is called after each step of the engine.
func (r *replay) update(d *Daemon) {
	state := d.node.Pool()
	if !r.done {
		*r = replay{done: true, forgotten: map[model.VMID]model.Gen{}, off: map[model.VMID]model.Gen{}, maintenance: true, evacuated: true}
		for _, past := range state.Forgotten() {
			r.forgotten[past.VM] = past.Gen
		}
		for _, c := range state.VMs() {
			if c.Off {
				r.off[c.VM] = c.Gen
			}
		}
	}
	r.maintenance = r.maintenance && state.Members().Maintenance.Has(d.cfg.Engine.ID)
	r.evacuated = r.evacuated && r.maintenance
	if len(r.off) == 0 && !r.evacuated {
		return
	}
	for _, v := range d.vms {
		if v.instance != nil { // its end will be news
			delete(r.off, v.id)
			r.evacuated = false
		}
	}
}

// repeats reports whether a notice only restates that.
func (r *replay) repeats(n *model.Notice) bool {
	switch n.Kind {
	case model.NoticeForgotten:
		return !r.done || n.Gen <= r.forgotten[n.VM]
	case model.NoticeOff:
		gen, off := r.off[n.VM]
		return off && gen == n.Gen
	case model.NoticeMaintenance:
		return r.maintenance
	case model.NoticeEvacuated:
		return r.evacuated
	}
	return false
}
