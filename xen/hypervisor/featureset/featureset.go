// Package featureset compares sets of CPU features. Words and bits are those of Xen's cpufeatureset.h.
package featureset

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Set is a set of CPU features. Nothing is known about the words beyond its length, so each operation leaves those out.
type Set []uint32

// Parse reads hexadecimal words between colons, as in hw_caps of "xl info". Of any other text nothing is known.
func Parse(text string) Set {
	var s Set
	for field := range strings.SplitSeq(text, ":") {
		word, err := strconv.ParseUint(field, 16, 32)
		if err != nil {
			return nil
		}
		s = append(s, uint32(word))
	}
	return s
}

// String returns the form that Parse reads.
func (s Set) String() string {
	words := make([]string, len(s))
	for i, word := range s {
		words[i] = fmt.Sprintf("%08x", word)
	}
	return strings.Join(words, ":")
}

// Intersect returns the features that both sets have.
func (s Set) Intersect(other Set) Set {
	return s.combine(other, func(a, b uint32) uint32 { return a & b })
}

// Subtract returns the features of s that other lacks.
func (s Set) Subtract(other Set) Set {
	return s.combine(other, func(a, b uint32) uint32 { return a &^ b })
}

// Differ returns the features that only one of the sets has.
func (s Set) Differ(other Set) Set {
	return s.combine(other, func(a, b uint32) uint32 { return a ^ b })
}

func (s Set) combine(other Set, operation func(a, b uint32) uint32) Set {
	result := make(Set, min(len(s), len(other)))
	for i := range result {
		result[i] = operation(s[i], other[i])
	}
	return result
}

// Hide returns the set without the named features.
func (s Set) Hide(hidden []string) Set {
	s = slices.Clone(s)
	for word := range s {
		for bit, name := range names[word] {
			if slices.Contains(hidden, name) {
				s[word] &^= 1 << bit
			}
		}
	}
	return s
}

// Names returns those of its features that a guest could miss on another host.
func (s Set) Names() (found []string) {
	for word := range s {
		for bit := range 32 {
			if name := names[word][bit]; name != "" && s[word]&(1<<bit) != 0 {
				found = append(found, name)
			}
		}
	}
	return found
}
