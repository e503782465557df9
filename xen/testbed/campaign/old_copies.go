package campaign

import (
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// oldCopies follows the complete copies of a VM that the pool has replaced. They have to stay until both of its homes are in sync.
type oldCopies struct {
	complete model.NodeSet // the homes that have been in sync
	needed   []oldCopy
	waivers  []waiver
}

// waiver is an operation that gives up the present copies of some hosts, unless it is refused.
type waiver struct {
	op    *operation
	hosts model.NodeSet // those that have not been in sync since
}

type oldCopy struct {
	host     *machine
	installs int
	inFiles  bool // and not on a volume, which is never deleted
}

func (old *oldCopies) waive(op *operation, hosts model.NodeSet) {
	old.waivers = append(old.waivers, waiver{op, hosts})
}

func (old *oldCopies) isWaivedOn(m *machine) bool {
	return slices.ContainsFunc(old.waivers, func(x waiver) bool { return x.hosts.Has(m.number()) && x.op.State != v1.Operation_REFUSED })
}

// noteOldCopies takes a change of a VM's configuration.
func (w *world) noteOldCopies(v *vm, before, now *pool.Config) {
	old := &v.oldCopies
	if now.VM != before.VM || now.Level == model.LevelNone || w.overrides > 0 {
		*old = oldCopies{}
		return
	}
	old.needed = slices.DeleteFunc(old.needed, func(c oldCopy) bool { return now.Hosts().Has(c.host.number()) })
	w.checkOldCopies(v)
	for _, m := range w.machines {
		if replaced := old.complete &^ now.Hosts(); replaced.Has(m.number()) && w.belongs(m) && now.Cause == pool.KindRehome {
			old.needed = append(old.needed, oldCopy{host: m, installs: m.installs, inFiles: m.hasFilesOf(v)})
		}
	}
	old.complete = (old.complete | now.InSync) & now.Homes
	for i := range old.waivers {
		old.waivers[i].hosts &^= now.InSync
	}
	if now.InSync == now.Homes {
		old.needed = nil
	}
}

// hasFilesOf reports whether a machine has a copy of a VM in files, which may have been set aside.
func (m *machine) hasFilesOf(v *vm) bool {
	return slices.ContainsFunc([]string{v.name, v.name + ".released*"}, func(folder string) bool {
		found, _ := filepath.Glob(filepath.Join(m.storage.Copies(), folder, "data")) // the pattern is valid
		return len(found) > 0
	})
}

func (w *world) checkOldCopies(v *vm) {
	for _, c := range v.oldCopies.needed {
		if c.inFiles && c.installs == c.host.installs && !v.oldCopies.isWaivedOn(c.host) && !c.host.hasFilesOf(v) {
			w.checkRotted() // if that has cost a block, the report says so
			w.violate(RuleLost, "%s has deleted its copy of %s before the new one was complete", c.host.label, v.name)
		}
	}
}

// isNeededOn reports whether a machine has an old copy whose successor is incomplete.
func (old *oldCopies) isNeededOn(m *machine) bool {
	return slices.ContainsFunc(old.needed, func(c oldCopy) bool { return c.host == m && c.installs == m.installs }) && !old.isWaivedOn(m)
}

// hasNeededCopy is isNeededOn for any VM.
func (w *world) hasNeededCopy(m *machine) bool {
	return slices.ContainsFunc(w.listedVMs(), func(v *vm) bool { return v.oldCopies.isNeededOn(m) })
}

// giveUpOldCopiesIn precedes a step that destroys a machine's file or folder.
func (w *world) giveUpOldCopiesIn(m *machine, target string) {
	for _, v := range w.vms {
		if old := &v.oldCopies; target == m.storage.State() || target == m.storage.Copies() || isBelow(w.copyOf(v, m), target) {
			old.complete = old.complete.Without(m.number())
			old.needed = slices.DeleteFunc(old.needed, func(c oldCopy) bool { return c.host == m })
		}
	}
}
