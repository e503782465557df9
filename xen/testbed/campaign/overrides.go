package campaign

import (
	"errors"
	"maps"
	"slices"
	"time"
)

// This file has what a VM is still owed after quorum was overridden.

// accountOverride lets the operator declare a member dead if all that are silent are off, or cut off from this one. Shared storage
// has no second copy that could be kept, so with that they must really be off.
func (w *world) accountOverride(c *command, dead *machine) (func(), error) {
	if dead == nil {
		return nil, errors.New("there is no such member")
	}
	reallyOff := dead.off && !w.partitioned && !slices.ContainsFunc(w.machines, func(m *machine) bool { return !m.off && m.held })
	if onlyCutOff := c.at.isolated && !exists(w.sharedFolder()); !reallyOff && !onlyCutOff {
		return nil, errors.New("a member that is silent is neither off nor cut off")
	}
	if w.reusedUnnoticed {
		return nil, errors.New("a volume was reused, and its host may not know that it was handed back")
	}
	w.allowSplit()
	w.survivorAlone = !slices.ContainsFunc(w.machines, func(m *machine) bool { return m != c.at && !m.off })
	return func() {
		if c.refused() {
			w.overrides--
		}
	}, nil
}

// allowSplit notes that each VM may continue from any of its copies, until the pool is calm again.
func (w *world) allowSplit() {
	w.quiesce()
	for _, v := range w.vms {
		v.current.common, v.current.sinceOverride = w.inEveryCopy(v), writes{}
	}
	w.overrides++
}

// keepLateWrite is for a write that a client hears of from a guest that was given up. The operator has not given up a write that began
// after the choice. The VM runs without it, but it must be kept, and a to-do must say so.
func (w *world) keepLateWrite(g *guest, began time.Time) {
	if !g.replacedAt.IsZero() && began.After(g.replacedAt) {
		g.data.kept[g.lastWrite], g.lastWrite.setAside = true, true
		w.mark(markWriteAfterChoice)
	}
}

// inEveryCopy returns the writes that a VM has whichever copy it continues from. It leaves out the disks and the space that were added,
// because the member that overrides may not know of them.
func (w *world) inEveryCopy(v *vm) writes {
	common, c := w.owed(v.current), w.configs[v.name]
	common.keepOnly(func(x *write) bool { return x.disk == firstDisk && x.slot < diskSlots })
	for _, m := range w.machines {
		if has := w.inCopy(v, m, durableData); len(has) > 0 || w.copyOf(v, m) != "" || holders(&c).Has(m.number()) {
			common.keepOnly(func(x *write) bool { return has[x] })
		}
	}
	return common
}

// maySplit reports whether a VM may run on either side of a split brain, as documented for an override. That ends when the pool is calm
// again and has chosen a side. The writes of both sides must be kept.
func (l *ledger) maySplit(d *dataset) bool { return d.overrides != l.overrides }

// owed returns the writes that a copy of a VM's disks must have if it is made now, when they may just have been replaced.
func (l *ledger) owed(d *dataset) writes {
	owed := l.owedToGuest(d)
	for _, r := range d.replacements {
		history := r.source.writes().history()
		owed.keepOnly(func(x *write) bool { return history[x] })
	}
	return owed
}

// owedToImage returns the writes that a snapshot, clone or backup must have if it is made now. That is more than owed if the VM has been
// off since an override: no guest has chosen a side yet, but an image must not lack what another copy in sync has.
func (w *world) owedToImage(d *dataset) writes {
	owed := w.owed(d)
	settled := !w.partitioned && time.Now().After(w.settledAt) && w.allServe()
	if !w.maySplit(d) || !settled || len(d.replacements) > 0 {
		return owed
	}
	for name, v := range w.vms {
		c := w.configs[name]
		if v.current != d || !c.Off || c.Gen.Era() == 0 {
			continue
		}
		for _, m := range w.machines {
			if !w.belongs(m) || !c.InSync.Has(m.number()) {
				continue
			}
			has, inCopy := w.inCopy(v, m, durableData), maps.Clone(d.required)
			inCopy.keepOnly(func(x *write) bool { return has[x] })
			maps.Copy(owed, inCopy)
		}
	}
	return owed
}

// owedToGuest returns the writes that a guest must have now.
func (l *ledger) owedToGuest(d *dataset) writes {
	owed := maps.Clone(d.required)
	if l.maySplit(d) {
		owed.keepOnly(func(x *write) bool { return d.common[x] || l.survivorAlone && d.sinceOverride[x] })
	}
	return owed
}

// noteCalm is calm, and also notes that no member can be ignorant any more of what happened before.
func (w *world) noteCalm(since time.Time) bool {
	if !w.calm(since) {
		return false
	}
	w.settledOverrides, w.reusedUnnoticed = w.overrides, false
	return true
}

// continueFrom makes a guest the VM's only instance, and sets aside the writes that it lacks.
func (d *dataset) continueFrom(g *guest) {
	d.speaker = g
	d.setAside(d.required.without(g.view().history()))
}

// setAside lets the VM run without some writes. They must still be kept.
func (d *dataset) setAside(lacks []*write) {
	for _, x := range lacks {
		x.setAside = true
		delete(d.required, x)
	}
}

// rolledBack returns the writes that a VM runs without since an override, although no prompt has named their loss.
func (v *vm) rolledBack() []*write {
	d := v.current
	if d.speaker == nil || d.speaker.ctx.Err() != nil {
		return nil
	}
	return slices.DeleteFunc(d.kept.without(d.speaker.view().history()), func(x *write) bool {
		return !x.setAside || x.destroyed || d.removable[x.disk]
	})
}
