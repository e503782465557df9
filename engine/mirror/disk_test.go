package mirror

import (
	"slices"

	"holdfast/engine/model"
)

// The shape of the disks in the tests.
const (
	sectors       = 12
	extentSectors = 2
	extents       = sectors / extentSectors
)

// diskOf returns the model.IO.Disk of a sector, if the guest has two disks.
func diskOf(sector int) uint16 { return uint16(1 + sector/(sectors/2)) }

// covers reports whether a flush is about a sector.
func covers(flush *model.IO, sector int) bool { return flush.Disk == 0 || flush.Disk == diskOf(sector) }

// value is the content of a sector. Every write writes values that were never used before.
type value uint32

// testDisk is a disk with a volatile cache, and the durable write intent beside it.
type testDisk struct {
	durable, current [sectors]value
	unsynced         []cachedWrite // in the order in which they were done
	writes           int
	damaged          [sectors]bool // reads find out; writes repair
	blind            bool          // it does not know what was written there
	intent           model.Bitmap
	ops              []diskOp // under way: each one takes effect when it completes
}

type cachedWrite struct {
	number int
	sector int
	value  value
}

// diskOp is an operation under way.
type diskOp struct {
	effect model.Effect
	data   []value
	upto   int // a flush covers the writes that were complete when it began
}

func newTestDisk() *testDisk { return &testDisk{intent: model.NewBitmap(extents)} }

func (d *testDisk) write(sector uint64, data []value, durable bool) {
	for i, v := range data {
		s := int(sector) + i
		d.current[s], d.damaged[s] = v, false
		if durable {
			d.durable[s] = v
			d.unsynced = slices.DeleteFunc(d.unsynced, func(c cachedWrite) bool { return c.sector == s })
			continue
		}
		d.writes++
		d.unsynced = append(d.unsynced, cachedWrite{number: d.writes, sector: s, value: v})
	}
}

func (d *testDisk) read(sector uint64, count uint32) []value {
	return slices.Clone(d.current[sector : sector+uint64(count)])
}

// flush makes durable what was complete at upto.
func (d *testDisk) flush(io *model.IO, upto int) {
	d.unsynced = slices.DeleteFunc(d.unsynced, func(c cachedWrite) bool {
		if c.number <= upto && covers(io, c.sector) {
			d.durable[c.sector] = c.value
			return true
		}
		return false
	})
}

// lose is a power loss: keep says which of the unsynced writes survive.
func (d *testDisk) lose(keep func() bool) {
	for _, c := range d.unsynced {
		if keep() {
			d.durable[c.sector] = c.value
		}
	}
	d.unsynced, d.current = nil, d.durable
}

// possible returns every content that the sector can have after a crash now.
func (d *testDisk) possible(sector int) []value {
	values := []value{d.durable[sector], d.current[sector]}
	for _, c := range d.unsynced {
		if c.sector == sector {
			values = append(values, c.value)
		}
	}
	for i := range d.ops {
		op := &d.ops[i]
		first := int(op.start())
		if op.writes() && first <= sector && sector < first+len(op.data) {
			values = append(values, op.data[sector-first])
		}
	}
	return values
}

func (op *diskOp) start() uint64 {
	if op.extent() {
		first, _ := op.part()
		return uint64(op.effect.Count)*extentSectors + first
	}
	return op.effect.IO.Sector
}

// part returns what an operation on an extent is about. These extents are too small for more than one part.
func (op *diskOp) part() (first uint64, count uint32) {
	for first, count := range model.Parts(op.effect.Data).All {
		return first, count
	}
	return 0, extentSectors
}

// extent reports whether the operation is about a whole extent.
func (op *diskOp) extent() bool {
	k := op.effect.Kind
	return k == model.EffectExtentWrite || k == model.EffectExtentRead || k == model.EffectExtentSum
}

// refuses reports whether the operation reads something damaged.
func (d *testDisk) refuses(op *diskOp) bool {
	count := int(op.effect.IO.Count)
	if op.extent() {
		_, n := op.part()
		count = int(n)
	}
	if op.writes() || op.effect.Kind == model.EffectIntent || count == 0 {
		return false
	}
	first := int(op.start())
	return slices.Contains(d.damaged[first:first+count], true)
}

// sum is that of what an extent has.
func sum(data []value) (sum uint64) {
	for _, v := range data {
		sum = sum*31 + uint64(v)
	}
	return sum
}

func (op *diskOp) writes() bool {
	switch op.effect.Kind {
	case model.EffectExtentWrite, model.EffectDiskCopy:
		return true
	case model.EffectDisk:
		return op.effect.IO.Op == model.OpWrite
	}
	return false
}

// do lets the operation take effect and returns what a read reads.
func (d *testDisk) do(op *diskOp) []value {
	e := &op.effect
	switch e.Kind {
	case model.EffectIntent:
		intent, _ := e.Intent(extents)
		d.intent.Union(intent)
	case model.EffectExtentWrite:
		if e.Flags.Has(model.FlagUnsure) && !d.blind {
			break
		}
		d.blind = false
		d.write(op.start(), op.data, true)
	case model.EffectExtentRead, model.EffectExtentSum:
		_, count := op.part()
		return d.read(op.start(), count)
	case model.EffectDiskRead:
		return d.read(e.IO.Sector, e.IO.Count)
	default:
		switch e.IO.Op {
		case model.OpWrite:
			d.write(e.IO.Sector, op.data, e.IO.FUA)
		case model.OpRead:
			return d.read(e.IO.Sector, e.IO.Count)
		default:
			d.flush(&e.IO, op.upto)
		}
	}
	return nil
}
