package sums

import (
	"encoding/binary"
	"slices"

	"holdfast/xen/base/buffer"
)

// Data are bytes on their way to the copies of a disk. Their sums are made once, when they come from the guest, and both copies keep those. So what changes
// them on the way, such as a host's memory, is found out as well.
type Data struct {
	Bytes []byte
	// Sums are those of their blocks, as a device has them; nil: each copy makes its own.
	Sums []byte
	// Lease is that of the bytes' memory, if it is to serve again.
	Lease *buffer.Lease
	// Discard stands in place of bytes: the sectors are to be discarded.
	Discard bool
}

// Missing reports whether there are neither bytes nor a discard.
func (d Data) Missing() bool { return d.Bytes == nil && !d.Discard }

// Held returns the data for one more holder of their lease.
func (d Data) Held() Data {
	d.Lease.Hold()
	return d
}

// whole reports whether so many bytes from a place on are whole blocks.
func whole(at int64, n int) bool { return at%Block == 0 && n%Block == 0 }

// Summed returns bytes that belong at a place of a disk, with their sums if they are whole blocks there.
func Summed(at int64, b []byte) Data {
	if !whole(at, len(b)) {
		return Data{Bytes: b}
	}
	d := Data{Bytes: b, Sums: make([]byte, 0, len(b)/Block*bytes)}
	for block := range slices.Chunk(b, Block) {
		d.Sums = binary.LittleEndian.AppendUint32(d.Sums, uint32(Of(block)))
	}
	return d
}

// fit reports whether there is a sum for each block.
func (d Data) fit() bool { return len(d.Sums)*Block == len(d.Bytes)*bytes }

// Part returns n of the bytes from a place among them on.
func (d Data) Part(from, n int) Data {
	part := Data{Bytes: d.Bytes[from:][:n], Lease: d.Lease}
	if d.fit() && whole(int64(from), n) {
		part.Sums = d.Sums[from/Block*bytes:][:n/Block*bytes]
	}
	return part
}

// Brought appends the sums that came with the bytes. ok is false unless they are those of the blocks from a place on.
func (d Data) Brought(to []Sum, at int64) (_ []Sum, ok bool) {
	if !d.fit() || !whole(at, len(d.Bytes)) {
		return to, false
	}
	to = slices.Grow(to, len(d.Sums)/bytes)
	for sum := range slices.Chunk(d.Sums, bytes) {
		to = append(to, Sum(binary.LittleEndian.Uint32(sum)))
	}
	return to, true
}
