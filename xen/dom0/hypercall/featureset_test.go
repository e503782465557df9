package hypercall

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPolicyFeatures(t *testing.T) {
	leaves, err := binary.Append(nil, binary.LittleEndian, [][6]uint32{
		{1, 0xffffffff, 10, 11, 12, 13},
		{7, 0, 20, 21, 22, 23},
		{7, 1, 30, 31, 32, 33},
		{0xd, 0, 40, 41, 42, 43},
		{0x80000021, 0xffffffff, 50, 51, 52, 53},
	})
	require.NoError(t, err)
	msrs, err := binary.Append(nil, binary.LittleEndian, [][4]uint32{{0x10a, 0, 60, 61}, {0xce, 0, 70, 71}})
	require.NoError(t, err)
	want := []uint32{0: 13, 1: 12, 5: 21, 6: 22, 9: 23, 10: 30, 11: 50, 12: 31, 14: 32, 15: 33, 16: 60, 17: 61, 18: 52}
	require.Equal(t, want, Policy{leaves, msrs}.Features())
	require.Equal(t, make([]uint32, len(want)), Policy{leaves[:20], msrs[:9]}.Features(), "truncated entries")
}
