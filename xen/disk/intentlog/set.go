package intentlog

import (
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/engine/model"
)

// How a set of extents is written: as runs, or as a bitmap where that is shorter.
const (
	asRuns   = 0 // pairs of numbers: how many extents are left out, and how many follow that are in
	asBitmap = 1
)

// appendSet appends a set of extents.
func appendSet(b []byte, set model.Bitmap) []byte {
	begin, end := len(b), uint32(0)
	b = append(b, asRuns)
	for x, ok := set.Next(0); ok; x, ok = set.Next(end) {
		gap := x - end
		for end = x + 1; int(end/64) < len(set) && set.Has(end); end++ {
		}
		b = protowire.AppendVarint(protowire.AppendVarint(b, uint64(gap)), uint64(end-x))
		if len(b)-begin > 8*len(set) {
			return append(append(b[:begin], asBitmap), set.Bytes()...)
		}
		if int(end/64) >= len(set) {
			break
		}
	}
	return b
}

// appendRange appends the set of the extents from first to last.
func appendRange(b []byte, first, last uint32) []byte {
	return protowire.AppendVarint(protowire.AppendVarint(append(b, asRuns), uint64(first)), uint64(last-first)+1)
}

// each calls do for every extent of a set that was written for a disk with n extents; ok is false if it is none. What it costs depends on the
// set, not on the disk.
func each(b []byte, n int, do func(extent uint32)) (ok bool) {
	if len(b) == 0 || b[0] > asBitmap {
		return false
	}
	if b[0] == asBitmap {
		set, ok := model.ParseBitmap(b[1:], n)
		for x, more := set.Next(0); ok && more; x, more = set.Next(x + 1) {
			do(x)
		}
		return ok
	}
	end := uint64(n)
	for at, b := uint64(0), b[1:]; len(b) > 0; {
		gap, used := protowire.ConsumeVarint(b)
		if used < 0 {
			return false
		}
		length, more := protowire.ConsumeVarint(b[used:])
		if more < 0 || gap > end-at || length > end-at-gap {
			return false
		}
		for at += gap; length > 0; length-- {
			do(uint32(at))
			at++
		}
		b = b[used+more:]
	}
	return true
}
