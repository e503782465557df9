package pool

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// Past is a VM that was forgotten, in generation Gen. Another VM of its number begins above that. So no member takes a
// copy of the one for a copy of the other, however long it was away.
type Past struct {
	VM  model.VMID
	Gen model.Gen
}

// Past returns the last generation of the VMs of this number that were forgotten; 0: there were none.
func (s *State) Past(vm model.VMID) model.Gen {
	if i, found := s.findPast(vm); found {
		return s.past[i].Gen
	}
	return 0
}

// Forgotten returns the numbers of which VMs were forgotten, in their order, each with the last one. The caller must not change the slice; Apply
// may.
func (s *State) Forgotten() []Past { return s.past }

// NeverHad reports whether a VM of an earlier state is neither in this one nor was forgotten, which only an override can cause. A VM
// that had the number before it may be back in its place.
func (s *State) NeverHad(earlier *State, vm model.VMID) bool {
	if s.Past(vm) != earlier.Past(vm) {
		return s.Past(vm) < earlier.Past(vm)
	}
	return s.VM(vm).Gen == 0
}

func (s *State) findPast(vm model.VMID) (int, bool) {
	return slices.BinarySearchFunc(s.past, vm, func(p Past, vm model.VMID) int { return cmp.Compare(p.VM, vm) })
}

// checkRecords returns why a change that is not about a VM's configuration, or brings a document with it, must be refused.
func (s *State) checkRecords(change Change) error {
	err := error(nil)
	switch cur := s.VM(change.VM); {
	case change.Kind != KindForget:
		err = s.checkDocument(&change)
	case !s.members.All().Has(change.By):
		err = ErrProposer
	case cur.Gen == 0:
		err = ErrUnknownVM
	case cur.Gen != change.Expect:
		err = fmt.Errorf("%w: expected %d", ErrStale, change.Expect)
	case !cur.Off:
		err = ErrNotOff
	}
	if err != nil {
		return fmt.Errorf("%v of VM %d, member %d, by member %d: %w", change.Kind, change.VM, change.Node, change.By, err)
	}
	return nil
}

// succeed lets a VM that was just created begin above the generations of those before it that had its number.
func (s *State) succeed(next *Config) {
	if before := s.Past(next.VM); next.Cause == KindCreate && before != 0 {
		next.Gen = before + 1
		next.Since = [2]model.Gen{next.Gen, next.Gen}
	}
}

// forgetVM drops all that is known of a VM but its last generation.
func (s *State) forgetVM(vm model.VMID) {
	i, _ := s.find(vm)
	gen := s.vms[i].Gen
	s.vms = slices.Delete(s.vms, i, i+1)
	s.rules.ForgetVM(vm)
	s.parts = slices.DeleteFunc(s.parts, func(h Health) bool { return h.VM == vm })
	s.documents = slices.DeleteFunc(s.documents, func(d model.Document) bool { return d.VM == vm })
	at, found := s.findPast(vm)
	if !found {
		s.past = slices.Insert(s.past, at, Past{VM: vm})
	}
	s.past[at].Gen = gen
}

// Marks of the sections of the snapshot with the VMs that are off, and with the numbers of VMs that were forgotten.
const (
	sectionOff  = 4
	sectionPast = 5
)

// appendOff appends the section of the snapshot with the VMs that are off, if there are any: a mark, their number, the
// VMs.
func appendOff(b []byte, vms []Config) []byte {
	var off []uint64
	for i := range vms {
		if vms[i].Off {
			off = append(off, uint64(vms[i].VM))
		}
	}
	return appendList(b, sectionOff, 1, off)
}

// appendPast appends the section of the snapshot with the numbers of forgotten VMs, if there are any. It is a mark, how
// many there are, and each one's number and last generation.
func appendPast(b []byte, past []Past) []byte {
	list := make([]uint64, 0, 2*len(past))
	for _, p := range past {
		list = append(list, uint64(p.VM), uint64(p.Gen))
	}
	return appendList(b, sectionPast, 2, list)
}

// appendList appends a section: its mark, and the number of entries of so many values each, before these. An empty one is left out.
func appendList(b []byte, mark uint64, width int, values []uint64) []byte {
	if len(values) == 0 {
		return b
	}
	b = protowire.AppendVarint(protowire.AppendVarint(b, mark), uint64(len(values)/width))
	for _, v := range values {
		b = protowire.AppendVarint(b, v)
	}
	return b
}

// off reads what appendOff wrote.
func (d *decoder) off(s *State) {
	d.at++ // the mark
	n, last := d.number("number of VMs that are off"), model.VMID(0)
	if n == 0 {
		d.fail("an empty list of VMs that are off")
	}
	for ; n > 0 && d.err == nil; n-- {
		vm := model.VMID(d.below("VM", 1<<16))
		i, found := s.find(vm)
		if d.err == nil && (!found || vm <= last) {
			d.fail("VM %d is off, after VM %d", vm, last)
		}
		if d.err == nil {
			s.vms[i].Off, last = true, vm
		}
	}
}

// forgotten reads what appendPast wrote.
func (d *decoder) forgotten(s *State) {
	d.at++ // the mark
	n, last := d.number("number of forgotten VMs"), model.VMID(0)
	if n == 0 {
		d.fail("an empty list of forgotten VMs")
	}
	for ; n > 0 && d.err == nil; n-- {
		p := Past{VM: model.VMID(d.below("VM", 1<<16)), Gen: model.Gen(d.number("generation"))}
		if cur := s.VM(p.VM); d.err == nil && (p.VM <= last || p.Gen == 0 || cur.Gen != 0 && cur.Gen <= p.Gen) {
			d.fail("VM %d was forgotten in generation %v, after VM %d; it has generation %v", p.VM, p.Gen, last, cur.Gen)
		}
		last = p.VM
		s.past = append(s.past, p)
	}
}
