package campaign

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/todo"
)

// This file lets a block rot beside the guest's writes just before both of its hosts lose power, so that its checksum is void.

const (
	// slotBesideWrites is the cold slot that shares its extent with one that is written.
	slotBesideWrites = coldSlots - 1
	// lateReturn is how much later than the other a host may get its power back.
	lateReturn = 8 * time.Second
)

// rotAndCut does that to a host's copy, and waits for the outcome. late says that the other host returns after the guest may have booted.
//
// The good version must survive in any case. The guest may be given the bad one only at level ft, or while the other host is late
// or does not recognize its device. A to-do must then name the file with the good one, which the guest writes back.
func (w *world) rotAndCut(v *vm, m *machine, late bool) error {
	w.finishCommands()
	if err := w.awaitChecksums(v); err != nil {
		return err
	}
	c := w.configs[v.name]
	homes := w.copyFiles(v, c.InSync)
	if len(homes) != 2 || !c.InSync.Has(m.number()) || v.running() == nil || slices.ContainsFunc(homes, diskFile.hasRot) {
		return errors.New("no guest runs on two intact copies there")
	}
	if err := w.rotCopy(v, m, slotBesideWrites, false); err != nil {
		return err
	}
	r := w.copyRots[len(w.copyRots)-1]
	other := w.copyFiles(v, c.InSync.Without(m.number()))[0]
	excused := late || c.Level == model.LevelFT
	r.nearCut, r.mayReachGuest = true, excused || other.host.anonymous // whether it recognizes its device shows only later
	defer func() { r.nearCut, r.mayReachGuest = false, false }()
	w.mark(markRotNearPowerCut)

	_ = w.makeBusy(v.name, time.Second) // without a guest the checksum may stay valid, which does no harm
	w.sleep(900 * time.Millisecond)
	for _, f := range homes {
		f.host.powerOff(faults.UnsyncedTorn)
	}
	w.sleep(time.Second)
	if late {
		m.powerOn()
		w.sleep(lateReturn)
	}
	w.heal()
	if other.host.anonymous && !w.claimIfUnrecognized(v, other) && !excused {
		if r.mayReachGuest = false; r.reachedGuest {
			w.violate(RuleStale, "%s has read corrupt data in place of %v", v.name, r.write)
		}
	}
	w.awaitVerdict(r)
	return nil
}

// claimIfUnrecognized follows the to-do about a VM's device that has no identity, and reports whether there was one. Until then that copy
// cannot be consulted, as if its host were late.
func (w *world) claimIfUnrecognized(v *vm, f diskFile) (unrecognized bool) {
	namesDevice := func(item *v1.ToDo) bool {
		return todo.Is(item, todo.DeviceUnrecognized) && item.Vm == v.name && item.Member == f.host.name()
	}
	w.poll(stuckTime, func() bool {
		settled := w.claim() != nil || w.asksAboutAnonymousDevice(f.host)
		unrecognized = slices.ContainsFunc(w.status(f.host).GetToDoItems(), namesDevice)
		return settled || unrecognized
	})
	if unrecognized {
		args := []string{"claim", v.name, f.path, "--disk", firstDisk, "--on", f.host.name(), "--confirm", v.name}
		w.begin(&command{at: f.host, args: args}, patience)()
	}
	return unrecognized
}

// awaitVerdict demands that the good version of a block survives the resync, and that a guest which got the bad one can have it back.
func (w *world) awaitVerdict(r *copyRot) {
	settled := func() bool {
		return w.claim() != nil || w.asksAboutAnonymousDevice(r.host) || w.waitsOnlyForAnotherVM(r)
	}
	if !w.poll(stuckTime, settled) {
		w.violate(RuleStuck, "the pool is not redundant after a power cut near the rot of %v", r.write)
		return
	}
	w.quiesce()
	w.checkRotted()
	if r.reachedGuest { // otherwise it is like any other rot from now on
		w.awaitWriteBack(r)
	}
}

// waitsOnlyForAnotherVM reports whether the VM with the rot is redundant, while another one waits for keep-copy. Rot on a stopped VM's
// block device looks like a change from dom0.
func (w *world) waitsOnlyForAnotherVM(r *copyRot) bool {
	s := w.status(r.host)
	isRedundant := func(v *v1.VM) bool { return v.Name == r.of.name && v.State == v1.VM_REDUNDANT }
	isAboutAnother := func(item *v1.ToDo) bool {
		explains := func(other *copyRot) bool { return other.of.name == item.Vm && other.host.name() == item.Member }
		return todo.Is(item, todo.DiskChanged) && item.Vm != r.of.name && slices.ContainsFunc(w.copyRots, explains)
	}
	return slices.ContainsFunc(s.GetVms(), isRedundant) && slices.ContainsFunc(s.GetToDoItems(), isAboutAnother)
}

// awaitWriteBack demands a to-do about the good version of a block that a guest has got wrong, and has the guest write it back.
func (w *world) awaitWriteBack(r *copyRot) {
	v := r.of
	namesFile := func(item *v1.ToDo) bool { return todo.Is(item, todo.VersionsKept) && item.Vm == v.name }
	if !w.poll(stuckTime, func() bool { return slices.ContainsFunc(w.status(r.host).GetToDoItems(), namesFile) }) {
		w.violate(RuleStale, "%s was given corrupt data in place of %v, and no to-do says so", v.name, r.write)
		return
	}
	r.voided = true
	_ = w.askToRead(v) // the poll reports a guest that does not run
	if !w.poll(stuckTime, func() bool {
		w.quiesce()
		return !slices.ContainsFunc(w.copyFiles(v, w.configs[v.name].InSync), func(f diskFile) bool { return !r.isIntactIn(f) })
	}) {
		w.violate(RuleLost, "%s cannot get %v back from the file that its to-do names", v.name, r.write)
	}
}

// asksAboutAnonymousDevice reports whether a member has a to-do for a device that has no identity. Only its contents can show which one
// it is after a power cut, and they may have rotted.
func (w *world) asksAboutAnonymousDevice(m *machine) bool {
	return slices.ContainsFunc(w.status(m).GetToDoItems(), func(item *v1.ToDo) bool {
		host := w.named(item.Member)
		return todo.Is(item, todo.DeviceUnrecognized) && host != nil && host.anonymous
	})
}

// checkIntact judges what a guest has read in place of a write, and reports whether it is intact.
func (g *guest) checkIntact(x *write, data []byte) bool {
	if bytes.HasPrefix(data, x.block()) {
		return true
	}
	for _, r := range g.m.w.copyRots {
		if r.write != x || r.of != g.vm {
			continue
		}
		if r.mayReachGuest || r.unchecked && (g.m.w.cannotConsultOtherCopy(r) || g.m.w.otherHomeSuspectsClone(r)) {
			r.mayReachGuest, r.reachedGuest = true, true
			return false
		}
	}
	if g.m.w.hasReachedGuest(x) { // this is a clone of that guest
		return true
	}
	g.m.w.violate(RuleStale, "%s reads corrupt data in place of %v", g, x)
	return false
}

// hasReachedGuest reports whether a guest was given the bad version of a write. An image of its disks may have that too.
func (w *world) hasReachedGuest(x *write) bool {
	return slices.ContainsFunc(w.copyRots, func(r *copyRot) bool { return r.write == x && r.reachedGuest })
}

// isSavedForGuest reports whether the pool has saved the good version of a block whose bad one a guest may be using.
func (w *world) isSavedForGuest(x *write) bool {
	return slices.ContainsFunc(w.copyRots, func(r *copyRot) bool {
		return r.write == x && r.mayReachGuest && slices.ContainsFunc(w.machines, r.isSavedOn)
	})
}

// isNearCut reports whether rotAndCut has just damaged the place of a rot. That may be an earlier one, which the pool has repaired.
func (w *world) isNearCut(r *copyRot) bool {
	return slices.ContainsFunc(w.copyRots, func(other *copyRot) bool {
		return other.nearCut && other.of == r.of && other.host == r.host && other.slot == r.slot
	})
}
