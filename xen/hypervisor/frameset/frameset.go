// Package frameset has sets of a guest's frames that may cover all of its memory. A list takes 2 MiB for each GiB, and a Set 40 KiB.
package frameset

import (
	"math"
	"math/bits"

	"holdfast/xen/hypervisor/state"
)

// None is above every frame.
const None = state.Frame(math.MaxUint64)

const (
	leafWords  = 64
	leafFrames = 64 * leafWords
)

// leaf has a bit for each frame of 16 MiB. Searches skip those that are empty or full.
type leaf struct {
	words [leafWords]uint64
	count int
}

// Set is a set of frames. The zero value is empty.
type Set struct {
	leaves []*leaf // nil where there is no frame
	count  int
}

// Len returns how many frames the set has.
func (s *Set) Len() int { return s.count }

func (s *Set) leafOf(f state.Frame) *leaf {
	if f/leafFrames < state.Frame(len(s.leaves)) {
		return s.leaves[f/leafFrames]
	}
	return nil
}

// Has reports whether the set has f.
func (s *Set) Has(f state.Frame) bool {
	l := s.leafOf(f)
	return l != nil && l.words[f/64%leafWords]>>(f%64)&1 != 0
}

// Add adds frames.
func (s *Set) Add(frames ...state.Frame) {
	for _, f := range frames {
		s.addWord(f/64, 1<<(f%64))
	}
}

// AddSet adds the frames of another set.
func (s *Set) AddSet(other *Set) {
	for i, l := range other.leaves {
		for w := 0; l != nil && w < leafWords; w++ {
			s.addWord(state.Frame(i*leafWords+w), l.words[w])
		}
	}
}

// addWord adds those of the 64 frames from 64*word on whose bits are set.
func (s *Set) addWord(word state.Frame, frames uint64) {
	i := int(word / leafWords)
	if i >= len(s.leaves) {
		s.leaves = append(s.leaves, make([]*leaf, i+1-len(s.leaves))...)
	}
	if s.leaves[i] == nil {
		s.leaves[i] = &leaf{}
	}
	l := s.leaves[i]
	added := bits.OnesCount64(frames &^ l.words[word%leafWords])
	l.words[word%leafWords] |= frames
	l.count, s.count = l.count+added, s.count+added
}

// Remove takes frames out of the set.
func (s *Set) Remove(frames ...state.Frame) {
	for _, f := range frames {
		if !s.Has(f) {
			continue
		}
		l := s.leafOf(f)
		l.words[f/64%leafWords] &^= 1 << (f % 64)
		if l.count, s.count = l.count-1, s.count-1; l.count == 0 {
			s.leaves[f/leafFrames] = nil
		}
	}
}

// Next returns the first frame of the set from f on, or None.
func (s *Set) Next(f state.Frame) state.Frame {
	for f/leafFrames < state.Frame(len(s.leaves)) {
		if l := s.leaves[f/leafFrames]; l == nil {
			f = f | (leafFrames - 1) + 1
		} else if w := l.words[f/64%leafWords] >> (f % 64); w == 0 {
			f = f | 63 + 1
		} else {
			return f + state.Frame(bits.TrailingZeros64(w))
		}
	}
	return None
}

// NextAbsent returns the first frame from f on that is not in the set.
func (s *Set) NextAbsent(f state.Frame) state.Frame {
	for l := s.leafOf(f); l != nil; l = s.leafOf(f) {
		if l.count == leafFrames {
			f = f | (leafFrames - 1) + 1
		} else if w := ^l.words[f/64%leafWords] >> (f % 64); w == 0 {
			f = f | 63 + 1
		} else {
			return f + state.Frame(bits.TrailingZeros64(w))
		}
	}
	return f
}

// Nth returns the frame of the set that has n others below it, or None.
func (s *Set) Nth(n int) state.Frame {
	i := 0
	for ; i < len(s.leaves) && (s.leaves[i] == nil || s.leaves[i].count <= n); i++ {
		if s.leaves[i] != nil {
			n -= s.leaves[i].count
		}
	}
	f := s.Next(state.Frame(i) * leafFrames)
	for ; n > 0 && f != None; n-- {
		f = s.Next(f + 1)
	}
	return f
}

// Append appends up to n frames of the set to list, in rising order from first on.
func (s *Set) Append(list []state.Frame, first state.Frame, n int) []state.Frame {
	for f := s.Next(first); f != None && n > 0; f, n = s.Next(f+1), n-1 {
		list = append(list, f)
	}
	return list
}
