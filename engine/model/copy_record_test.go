package model

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHistoryKeepsTheNewestBranches(t *testing.T) {
	r := &CopyRecord{}
	for gen := Gen(5); gen < 5+2*MaxHistory; gen++ {
		before := r
		r = r.Branched(Branch{Gen: gen, ID: uint64(gen)})
		require.NotEqual(t, r.Newest(), before.Newest(), "a record that others may hold was changed")
	}
	require.Len(t, r.History, MaxHistory)
	require.Equal(t, Gen(4+2*MaxHistory), r.Newest().Gen)
	require.Equal(t, Gen(5), r.Since)
}

func FuzzCopyRecord(f *testing.F) {
	whole := &CopyRecord{Origin: 1 << 63, Partial: true, Since: 3, Chosen: 9, Over: Nodes(1, 2), History: []Branch{{9, 7}, {3, 1 << 40}}}
	encoded := whole.Encode()
	require.Equal(f, whole, ParseCopyRecord(encoded))
	for cut := range encoded {
		require.Nil(f, ParseCopyRecord(encoded[:cut]))
	}
	f.Add(encoded)
	f.Fuzz(func(t *testing.T, b []byte) {
		if r := ParseCopyRecord(b); r != nil {
			require.Equal(t, r, ParseCopyRecord(r.Encode()))
		}
	})
}
