package sums

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Fingerprint returns a hash of the sums of some data, which begins with a block. It is never 0. A copy can compute it without reading
// the data, but like a sum it can only show that two versions differ.
func Fingerprint(data []byte) uint64 {
	known := make([]Sum, 0, (len(data)+Block-1)/Block)
	for block := range slices.Chunk(data, Block) {
		known = append(known, Of(block))
	}
	return FingerprintOf(known)
}

// FingerprintOf returns the Fingerprint of data with these sums: their XXH64, little-endian, with the lowest bit set.
func FingerprintOf(known []Sum) uint64 {
	b := make([]byte, 0, len(known)*bytes)
	for _, sum := range known {
		b = binary.LittleEndian.AppendUint32(b, uint32(sum))
	}
	return xxhash.Sum64(b) | 1
}
