package hypercall

import "holdfast/xen/hypervisor/state"

// slot says where a frame is mapped; 0 means nowhere. From the top it has the mapping's number, which starts at 1, the place in
// that mapping, and two flags. All that a lookup needs is in these four bytes, because it is paid for in cache misses.
type slot uint32

const (
	slotReused  slot = 1 << 0 // a later Map has asked for the frame
	slotMissing slot = 1 << 1 // the domain had no memory there

	placeShift  = 2
	numberShift = placeShift + 10 // Batch is 1 << 10
)

func newSlot(number, place int) slot { return slot(number<<numberShift | place<<placeShift) }

func (s slot) number() int { return int(s >> numberShift) }

func (s slot) place() int { return int(s>>placeShift) % Batch }

const (
	// leafFrames is how many frames share a leaf: 256 KiB of the guest cost about 300 bytes here.
	leafFrames = 64
	// mostLeaves bounds the table to about 20 MiB. A large guest may have each of its busy pages in a leaf of its own.
	mostLeaves = 64 << 10
)

// slotTable has a slot for every frame. Unlike a map with an entry for each, it keeps neighbours together, and gives the garbage
// collector next to nothing to scan. The zero value is empty.
type slotTable struct{ leaves map[state.Frame]*leaf }

type leaf struct {
	slots [leafFrames]slot
	used  int
}

func (t *slotTable) get(f state.Frame) slot {
	if l := t.leaves[f/leafFrames]; l != nil {
		return l.slots[f%leafFrames]
	}
	return 0
}

// set stores a slot that is not 0.
func (t *slotTable) set(f state.Frame, s slot) {
	l := t.leaves[f/leafFrames]
	if l == nil {
		if t.leaves == nil {
			t.leaves = map[state.Frame]*leaf{}
		}
		l = &leaf{}
		t.leaves[f/leafFrames] = l
	}
	if l.slots[f%leafFrames] == 0 {
		l.used++
	}
	l.slots[f%leafFrames] = s
}

func (t *slotTable) delete(f state.Frame) {
	l := t.leaves[f/leafFrames]
	if l == nil || l.slots[f%leafFrames] == 0 {
		return
	}
	l.slots[f%leafFrames] = 0
	if l.used--; l.used == 0 {
		delete(t.leaves, f/leafFrames)
	}
}
