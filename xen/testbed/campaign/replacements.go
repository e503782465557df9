package campaign

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

// This file has what a VM is owed when its disks are replaced with a snapshot or a stored backup. That may outlast its operation, and
// which state an interrupted one has left shows only when a guest boots.

type replacement struct {
	op     *operation
	source diskState
	// next is the number of the first write after the VM was found to have the source, or that of a later one; 0: it was not.
	next int
}

// replaces reports whether an operation replaces the disks of a VM that exists.
func (op *operation) replaces() bool {
	return op.request.GetRevertSnapshot() != nil || op.request.GetRestoreBackup().GetVm() != ""
}

func (op *operation) discardsPresent() bool {
	r := op.request
	return r.GetRevertSnapshot().GetDiscardPresent() || r.GetRestoreBackup().GetDiscardPresent() || r.GetRestore().GetDiscardPresent()
}

// keepsPresent reports whether an operation has to take a snapshot of the disks that it overwrites.
func (op *operation) keepsPresent() bool {
	return (op.replaces() || op.request.GetRestore() != nil) && !op.discardsPresent()
}

// undoes reports whether a write must be gone from the VM's disks.
func (r *replacement) undoes(x *write) bool {
	return x.isByGuest() && x.number < r.next && !slices.Contains(r.source[x.disk], x)
}

// unsaved returns those of some writes that the pending replacements of a dataset have neither kept in a snapshot nor may discard.
func (w *world) unsaved(d *dataset, all writes) writes {
	all = maps.Clone(all)
	for _, r := range d.replacements {
		if r.op.discardsPresent() {
			return writes{}
		}
		if s := w.snapshotOf(r.op); s != nil && s.promised {
			saved := s.state.writes().history()
			all.keepOnly(func(x *write) bool { return !saved[x] })
		}
	}
	return all
}

// recognizeReplacement finds out whether a guest has started with the source of one.
func (w *world) recognizeReplacement(g *guest) {
	for _, r := range slices.Backward(g.data.replacements) {
		// Two snapshots can be equal, so the disks of a replacement that stands are no sign of an earlier one that has failed.
		superseded := r.next > 0 && r != g.data.replaced && w.stands(g.data)
		if !superseded && g.state().isCopyOf(r.source) {
			w.replace(g.data, r, g)
			return
		}
	}
}

// replace makes the source of a replacement the data of a VM, as far as its guest has those disks.
func (w *world) replace(d *dataset, r *replacement, g *guest) {
	w.say("%s has the disks of %v", g.vm.name, r.op)
	content := r.source.writes()
	history := content.history()
	unsaved := w.unsaved(d, w.owedToGuest(d))
	unsaved.keepOnly(func(x *write) bool { return !d.removable[x.disk] })
	if lost := unsaved.without(history); len(lost) > 0 {
		w.violate(RuleLost, "%v has not kept %s in a snapshot", r.op, describe(lost))
	}
	w.checkUndoIsIntact(r)
	content.keepOnly(func(x *write) bool { return g.disk(x.disk) != nil })
	d.kept, d.required, d.first = w.unsaved(d, d.kept), content, maps.Clone(d.first)
	d.first.keepOnly(func(x *write) bool { return history[x] })
	brought := maps.Clone(content)
	maps.Copy(brought, d.brought)
	for x := range content {
		d.kept[x], x.destroyed, x.setAside = true, false, false
	}
	for _, p := range d.prompts { // they must not bring back what was replaced
		p.first, p.kept, p.required = d.first, nil, nil
	}
	for _, earlier := range d.replacements[:slices.Index(d.replacements, r)] { // its operation may still wait for redundancy
		earlier.next = len(w.all)
	}
	r.next, d.brought, d.rewound, d.replaced = len(w.all), brought, time.Now(), r
	w.markReplacement(r, g.vm)
	w.start(func() { w.watchCopies(d, r, g) })
}

// endReplacement is called when the operation of one has ended.
func (w *world) endReplacement(op *operation) {
	d := w.vm(op.Vm).current
	i := slices.IndexFunc(d.replacements, func(r *replacement) bool { return r.op == op })
	switch {
	case i < 0:
	case op.State == v1.Operation_SUCCEEDED:
		if g := w.guestOn(w.configs[op.Vm].Primary, op.Vm); g != nil && d.replacements[i].next == 0 {
			w.replace(d, d.replacements[i], g)
		}
		fallthrough
	case op.State == v1.Operation_REFUSED, op.State == v1.Operation_CANCELLED:
		d.replacements = slices.Delete(d.replacements, i, i+1)
	}
}

// stands reports whether neither an operator nor an override may have undone a dataset's last replacement.
func (w *world) stands(d *dataset) bool {
	return d.replaced != nil && d.replaced.op.overrides == w.overrides && len(d.prompts) == 0
}

// checkReplaced is called when a guest answers. Its VM then has the old disks or the new ones for good.
func (w *world) checkReplaced(g *guest, began time.Time) {
	d := g.data
	if err := g.found.mixture(); err != nil && d.everReplaced && !d.mayBeTorn {
		w.violate(RuleStale, "%s has started with a mixture: %v", g, err)
	}
	if w.stands(d) && d.speaker == g && began.After(d.rewound) {
		if undone := slices.DeleteFunc(g.view().without(nil), func(x *write) bool { return !d.replaced.undoes(x) }); len(undone) > 0 {
			w.violate(RuleStale, "%s still has %s after %v", g, describe(undone), d.replaced.op)
		}
	}
	d.replacements = slices.DeleteFunc(d.replacements, func(r *replacement) bool {
		return !r.op.running() && (r.next > 0 || w.calm(began))
	})
}

// watchCopies demands that the other copies follow a replacement. It has to look soon, before the guest has overwritten every slot.
func (w *world) watchCopies(d *dataset, r *replacement, g *guest) {
	const interval, looks = 400 * time.Millisecond, 25
	var mixed *write // in the recovery copy at the last look, which may have met a batch that was half applied
	for range looks {
		if w.sleep(interval); w.ctx.Err() != nil {
			return
		}
		w.quiesce()
		c, before := w.configs[g.vm.name], mixed
		overtaken := slices.ContainsFunc(d.replacements, func(other *replacement) bool { return other != r })
		if d.replaced != r || !w.stands(d) || overtaken || g.vm.current != d || g.vm.unlisted.After(r.op.began) {
			return
		}
		mixed = nil
		for _, m := range w.machines {
			if !w.belongs(m) || !m.serving() || m.latent || m.diskFailed || m.reverted || !c.InSync.With(c.Recovery).Has(m.number()) {
				continue
			}
			switch undone, followed := w.findUndone(r, g, m); {
			case undone == nil:
			case c.InSync.Has(m.number()):
				w.violate(RuleRedundant, "the copy on %s counts as in sync, but has %v after %v", m.label, undone, r.op)
			case followed && undone == before:
				w.violate(RuleStale, "the recovery copy on %s has newer writes, but also %v after %v", m.label, undone, r.op)
			case followed:
				mixed = undone
			}
		}
	}
}

// findUndone returns a write in a host's copy that a replacement has undone, or nil, and whether the copy has one from after that.
func (w *world) findUndone(r *replacement, g *guest, m *machine) (undone *write, followed bool) {
	found := writes{}
	for _, disk := range g.disks {
		path := filepath.Join(m.storage.Copies(), g.vm.name, "data-"+disk.name)
		if disk.name == firstDisk {
			path = w.firstDiskOf(g.vm, m)
		}
		data, _ := os.ReadFile(path) // the test does not know the path of every copy
		w.scan(data[:min(len(data), len(disk.slots)*slotSize)], found)
	}
	for _, x := range found.without(nil) {
		if r.undoes(x) {
			undone = x
		}
		followed = followed || x.number >= r.next
	}
	return undone, followed
}
