package state

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// Range is the frames from First up to, and not including, End.
type Range struct{ First, End Frame }

// AddAbsent notes that the guest has no memory in a range.
func (p *Pages) AddAbsent(r Range) {
	if last := len(p.Absent) - 1; last >= 0 && p.Absent[last].First <= r.First && r.First <= p.Absent[last].End {
		p.Absent[last].End = max(p.Absent[last].End, r.End)
		return
	}
	p.Absent = append(p.Absent, r)
}

// AppendFrames appends the frames that have to be read again if these pages are lost on their way to the twin.
// The first frame of an absent range stands for all of it.
func (p *Pages) AppendFrames(list []Frame) []Frame {
	list = append(list, p.Frames...)
	for _, r := range p.Absent {
		list = append(list, r.First)
	}
	return list
}

// A part with absent ranges has their number with absentPart set (4 bytes), then First and End of each (8 bytes each).
const (
	absentPart = 1 << 31
	rangeBytes = 16
	partRanges = 4096
)

// EncodeAbsent appends the absent ranges from first on to b, no more than fit into MostBytes, and returns how many it took.
// All of them must be encoded and sent before the pages: a frame that is in both has memory.
func (e *Encoder) EncodeAbsent(b []byte, p *Pages, first int) ([]byte, int) {
	n := min(partRanges, len(p.Absent)-first)
	p.restoreWithin(p.Absent[first : first+n])
	b = binary.LittleEndian.AppendUint32(b, absentPart|uint32(n))
	for _, r := range p.Absent[first : first+n] {
		b = binary.LittleEndian.AppendUint64(b, uint64(r.First))
		b = binary.LittleEndian.AppendUint64(b, uint64(r.End))
		e.cache.forget(r)
	}
	return b, n
}

// mostSearched is the number of ranges above which copying a page costs less than looking for it in them.
const mostSearched = 64

// restoreWithin copies the unchanged pages that lie in absent ranges after all, because the receiver gives up its own copies.
// Nearly every checkpoint has a few such ranges, and hardly any has a page in one.
func (p *Pages) restoreWithin(absent []Range) {
	for i := range p.unchanged {
		covers := func(r Range) bool { return r.First <= p.Frames[i] && p.Frames[i] < r.End }
		if p.isUnchanged(i) && (len(absent) > mostSearched || slices.ContainsFunc(absent, covers)) {
			p.Page(i)
		}
	}
}

// decodeAbsent reads the n ranges of such a part.
func decodeAbsent(n int, b []byte) (*Changes, error) {
	if n > partRanges || len(b) != n*rangeBytes {
		return nil, fmt.Errorf("%w: %d absent ranges in %d bytes", ErrDamaged, n, len(b))
	}
	c := &Changes{Absent: make([]Range, n)}
	for i := range n {
		r := Range{Frame(binary.LittleEndian.Uint64(b[i*rangeBytes:])), Frame(binary.LittleEndian.Uint64(b[i*rangeBytes+8:]))}
		if r.First >= r.End {
			return nil, fmt.Errorf("%w: the absent range from %#x to %#x", ErrDamaged, r.First, r.End)
		}
		c.Absent[i] = r
	}
	return c, nil
}
