package campaign

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A guest flushes all its disks after each write, so they go through one sequence of states. The newest write on some disks therefore
// says what every other slot has to hold.

// diskState is the write in each slot of each disk, by the disk's name.
type diskState map[string][]*write

// state returns what the guest knows to be on its disks.
func (g *guest) state() diskState {
	s := diskState{}
	for _, d := range g.disks {
		s[d.name] = slices.Clone(d.slots)
	}
	return s
}

// decodeDisk returns the slots of a raw image. what names it in a violation.
func (w *world) decodeDisk(what, disk string, data []byte) (slots []*write) {
	for ; len(data) >= slotSize; data = data[slotSize:] {
		x := w.decode(data)
		if x != nil && (x.slot != len(slots) || !bytes.HasPrefix(data, x.block()) && !w.hasReachedGuest(x)) {
			w.violate(RuleStale, "%s has a damaged or misplaced %v in slot %d of %s", what, x, len(slots), disk)
		}
		slots = append(slots, x)
	}
	return slots
}

func (s diskState) writes() writes {
	all := writes{}
	for _, slots := range s {
		for _, x := range slots {
			all[x] = true
		}
	}
	delete(all, nil)
	return all
}

func (x *write) isByGuest() bool { return x != nil && x.result != nil }

// beforeEdits returns what a slot held before an administrator changed it from dom0.
func (x *write) beforeEdits() *write {
	for x != nil && x.fromDom0 {
		x = x.replaces
	}
	return x
}

// newest returns the last write of a guest, or nil.
func (s diskState) newest() (newest *write) {
	for x := range s.writes() {
		if x = x.beforeEdits(); x.isByGuest() && (newest == nil || x.number > newest.number) {
			newest = x
		}
	}
	return newest
}

// mixture returns why some disks are not those of one instant, or nil.
func (s diskState) mixture() error {
	newest := s.newest()
	if newest == nil {
		return nil
	}
	for _, disk := range slices.Sorted(maps.Keys(s)) {
		for slot := range min(len(s[disk]), len(newest.result[disk])) {
			if has, had := s[disk][slot], newest.result[disk][slot]; has.beforeEdits() != had.beforeEdits() {
				return fmt.Errorf("it has %v, but %v where the guest then had %v", newest, has, had)
			}
		}
	}
	return nil
}

// isCopyOf reports whether some disks hold a source and nothing else. They may be larger, and disks may have been added or removed.
func (s diskState) isCopyOf(source diskState) bool {
	for disk, slots := range s {
		if source[disk] == nil && !slices.ContainsFunc(slots, (*write).isByGuest) {
			continue
		}
		blank := make([]*write, max(0, len(slots)-len(source[disk])))
		if !slices.Equal(slots, slices.Concat(source[disk], blank)) {
			return false
		}
	}
	return true
}

// checkInstant demands that what an operation has copied is one state of its VM, from between its beginning and some time.
func (w *world) checkInstant(what string, s diskState, op *operation, latest time.Time) {
	if err := s.mixture(); err != nil {
		w.violate(RuleStale, "%s is not of one instant: %v", what, err)
	}
	if x := s.newest(); x != nil && x.at > latest.Sub(w.began) {
		w.violate(RuleStale, "%s has %v, which is later than its instant", what, x)
	}
	if op.data == nil {
		return
	}
	owed := w.owedToImage(op.data)
	owed.keepOnly(func(x *write) bool { return op.owed[x] && !op.data.removable[x.disk] })
	if lacks := owed.without(s.writes().history()); len(lacks) > 0 {
		w.violate(RuleStale, "%s lacks %s", what, describe(lacks))
	}
}
