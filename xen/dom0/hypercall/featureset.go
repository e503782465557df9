package hypercall

import "slices"

// The offsets of the registers in a xen_cpuid_leaf_t, after its leaf and subleaf.
const (
	leafEAX = 8
	leafEBX = 12
	leafECX = 16
	leafEDX = 20
)

const (
	noSubleaf           = 0xffffffff
	msrArchCapabilities = 0x10a
)

// archCapabilitiesWord and the next word are the two halves of msrArchCapabilities.
const archCapabilitiesWord = 16

// featureLeaves says where CPUID has each of the other words of Xen's cpufeatureset.h.
var featureLeaves = map[int]struct{ leaf, subleaf, register uint32 }{
	0:  {1, noSubleaf, leafEDX},
	1:  {1, noSubleaf, leafECX},
	2:  {0x80000001, noSubleaf, leafEDX},
	3:  {0x80000001, noSubleaf, leafECX},
	4:  {0xd, 1, leafEAX},
	5:  {7, 0, leafEBX},
	6:  {7, 0, leafECX},
	7:  {0x80000007, noSubleaf, leafEDX},
	8:  {0x80000008, noSubleaf, leafEBX},
	9:  {7, 0, leafEDX},
	10: {7, 1, leafEAX},
	11: {0x80000021, noSubleaf, leafEAX},
	12: {7, 1, leafEBX},
	13: {7, 2, leafEDX},
	14: {7, 1, leafECX},
	15: {7, 1, leafEDX},
	18: {0x80000021, noSubleaf, leafECX},
}

// Features returns the policy's CPU features, in the words of GuestFeatures. A leaf that it lacks has none.
func (p Policy) Features() []uint32 {
	words := make([]uint32, len(featureLeaves)+2)
	for entry := range slices.Chunk(p.Leaves, leafBytes) {
		for word, at := range featureLeaves {
			if len(entry) == leafBytes && order.Uint32(entry) == at.leaf && order.Uint32(entry[4:]) == at.subleaf {
				words[word] = order.Uint32(entry[at.register:])
			}
		}
	}
	var capabilities uint64
	for entry := range slices.Chunk(p.MSRs, msrBytes) {
		if len(entry) == msrBytes && order.Uint32(entry) == msrArchCapabilities {
			capabilities = order.Uint64(entry[8:])
		}
	}
	words[archCapabilitiesWord], words[archCapabilitiesWord+1] = uint32(capabilities), uint32(capabilities>>32)
	return words
}
