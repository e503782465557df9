package physmap

import (
	"fmt"
	"math"
	"math/bits"
	"slices"

	"holdfast/xen/hypercall"
	"holdfast/xen/state"
)

// Reader is what the package asks of a hypervisor: hypercall.Xen.
type Reader interface {
	Info(d hypercall.Domain) (hypercall.Info, error)
	Frames(d hypercall.Domain) (uint64, error)
	Present(d hypercall.Domain, frames []state.Frame, present []bool) error
}

// unbounded ends the range behind a domain's last page.
const unbounded = state.Frame(math.MaxUint64)

// maxHoleFrames bounds the holes of a domain's map, 1 TiB in all. A guest chooses its highest frame, and each one below costs dom0 memory and time.
const maxHoleFrames = 1 << 28

// checkEnd fails if a domain with that memory limit must not have frames up to end.
func checkEnd(d hypercall.Domain, end state.Frame, maxPages uint64) error {
	if uint64(end) > maxPages+maxHoleFrames {
		return fmt.Errorf("domain %d: it has memory at frame %#x, more than 1 TiB beyond its RAM", d, end-1)
	}
	return nil
}

// frameSet has a bit for each frame with memory.
type frameSet []uint64

func (s frameSet) has(f state.Frame) bool {
	return f/64 < state.Frame(len(s)) && s[f/64]>>(f%64)&1 != 0
}

func (s *frameSet) put(f state.Frame, present bool) {
	if present == s.has(f) {
		return
	}
	if lack := int(f/64) + 1 - len(*s); lack > 0 {
		*s = append(*s, make(frameSet, lack)...)
	}
	(*s)[f/64] ^= 1 << (f % 64)
}

// next returns the first frame of the set from f on, or unbounded.
func (s frameSet) next(f state.Frame) state.Frame {
	for ; f/64 < state.Frame(len(s)); f = f | 63 + 1 {
		if w := s[f/64] >> (f % 64); w != 0 {
			return f + state.Frame(bits.TrailingZeros64(w))
		}
	}
	return unbounded
}

// nextAbsent returns the first frame from f on that is not in the set.
func (s frameSet) nextAbsent(f state.Frame) state.Frame {
	for ; f/64 < state.Frame(len(s)); f = f | 63 + 1 {
		if w := ^s[f/64] >> (f % 64); w != 0 {
			return f + state.Frame(bits.TrailingZeros64(w))
		}
	}
	return f
}

// without returns the frames of the set that other does not have.
func (s frameSet) without(other frameSet) frameSet {
	rest := slices.Clone(s)
	for i := range min(len(s), len(other)) {
		rest[i] &^= other[i]
	}
	return rest
}

// appendRange appends the frames of the set that lie in r.
func (s frameSet) appendRange(list []state.Frame, r state.Range) []state.Frame {
	for f := s.next(r.First); f < r.End; f = s.next(f + 1) {
		list = append(list, f)
	}
	return list
}

// batchWords are the words of a set that one hypercall covers.
const batchWords = hypercall.Batch / 64

// scan returns the frames below end where a domain has memory. It asks about every frame until all of the domain's pages are found, and
// so has no need to search the hole below 4 GiB, which is far larger than a small guest. It begins where memory was before, and with the
// RAM from frame 0 on; then it goes down from the end.
func scan(x Reader, d hypercall.Domain, end state.Frame, pages uint64, before frameSet) (frameSet, error) {
	batches := int((end + hypercall.Batch - 1) / hypercall.Batch)
	s, done, found := make(frameSet, batches*batchWords), make([]bool, batches), uint64(0)
	var frames [hypercall.Batch]state.Frame
	var present [hypercall.Batch]bool
	probe := func(batch int) error {
		for i := range frames {
			frames[i] = state.Frame(batch*hypercall.Batch + i)
		}
		if err := x.Present(d, frames[:], present[:]); err != nil {
			return err
		}
		for i, f := range frames {
			if present[i] && f < end {
				s.put(f, true)
				found++
			}
		}
		done[batch] = true
		return nil
	}
	for batch := range batches {
		if batch == 0 || before.inBatch(batch) || s.inBatch(batch-1) {
			if err := probe(batch); err != nil {
				return nil, err
			}
		}
	}
	for batch := batches - 1; batch >= 0 && found != pages; batch-- {
		if !done[batch] {
			if err := probe(batch); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

// inBatch reports whether the set has a frame in that batch of hypercall.Batch frames.
func (s frameSet) inBatch(batch int) bool {
	words := s[min(batch*batchWords, len(s)):min((batch+1)*batchWords, len(s))]
	return slices.ContainsFunc(words, func(w uint64) bool { return w != 0 })
}
