package inventory

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestconfig"
)

// A host's capacity is the memory that the pool's VMs can have there: what is free, plus what their domains take. That leaves out Xen,
// dom0 and unprotected guests without counting them, and stays the same when the pool starts or stops a VM.

// CapacityTolerance is how many MiB two measurements may differ and still count as equal. Xen's own use of memory varies.
const CapacityTolerance = 32

type capacity struct {
	mib       uint32    // 0: not known
	lowSince  time.Time // since when measurements are lower
	unsettled bool      // another measurement is due
}

// Capacity returns this host's capacity in MiB, or 0 if that is not known.
func (inv *Inventory) Capacity() uint32 { return inv.capacity.mib }

// NoteCapacity takes a measurement of this host's capacity. A lower one counts only when a later one confirms it, because Xen takes a
// while to free the memory of a domain that was destroyed.
func (inv *Inventory) NoteCapacity(mib uint32) {
	c := &inv.capacity
	switch lower := mib+CapacityTolerance < c.mib; {
	case lower && c.lowSince.IsZero():
		c.lowSince, c.unsettled = time.Now(), true
	case lower && time.Since(c.lowSince) < cluster.CheckInterval:
	default:
		changed := lower || mib > c.mib+CapacityTolerance
		*c = capacity{mib: mib, unsettled: changed}
		inv.changed()
	}
}

// MemoryMiB returns how much memory a guest's domain takes.
func MemoryMiB(spec *guestconfig.Spec) uint32 {
	return uint32(min(spec.MemoryNeeded()>>20, model.MaxMemory))
}

type parsed struct {
	definition string // the document from which it follows
	spec       *guestconfig.Spec
}

// Spec returns the configuration of a VM of the pool, or nil if it is unreadable. It is cached, so the caller must not change it.
func (inv *Inventory) Spec(id model.VMID) *guestconfig.Spec {
	if definition := inv.definitionDocument(id).Data; inv.specs[id].definition != definition {
		inv.specs[id] = parsed{definition, inv.spec(id)}
	}
	return inv.specs[id].spec
}

// MemoryOf returns how many MiB a VM of the pool takes, or 0 if its configuration is unreadable.
func (inv *Inventory) MemoryOf(id model.VMID) uint32 {
	if spec := inv.Spec(id); spec != nil {
		return MemoryMiB(spec)
	}
	return 0
}

// heldMiB returns what the pool's domains take on this host. It is not exact while one is being created or taken in.
func (inv *Inventory) heldMiB() (held uint64, exact bool) {
	for _, v := range inv.cfg.Guests.All() {
		s := v.State()
		if s.Running && (s.Domain == nil || inv.node.Pool().VM(v.ID()).Gen == 0) {
			return 0, false
		}
		if s.Running || s.Paused {
			held += uint64(inv.MemoryOf(v.ID()))
		}
	}
	return held, true
}

// measureCapacity returns the capacity that follows from the free memory, if the domains took as much before that was read as they do
// now. Otherwise it returns the last one.
func (inv *Inventory) measureCapacity(m *hypervisor.Machine, heldBefore uint64, exactBefore bool) uint32 {
	if m.Memory == 0 { // the hypervisor does not say what it has
		inv.capacity.unsettled = false
		return 0
	}
	held, exact := inv.heldMiB()
	if !exact || !exactBefore || held != heldBefore {
		inv.capacity.unsettled = true
		return inv.capacity.mib
	}
	mib := uint32(min(max(m.Free>>20+held, 1), model.MaxMemory)) // 0 would mean no limit
	inv.NoteCapacity(mib)
	return mib
}
