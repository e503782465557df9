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

func TestHistoryKeepsTheBranchesOfAbsentCopies(t *testing.T) {
	const absence = 3 * MaxHistory
	r := &CopyRecord{}
	var known [MaxNode + 1]Gen
	var left []Branch
	gen := Gen(1)
	boot := func() {
		gen++
		r = r.Branched(Branch{Gen: gen, ID: 1}).Branched(Branch{Gen: gen, ID: 2}).Positioned(&known)
	}
	for host := NodeID(1); host <= maxPositions; host++ {
		boot()
		known[host] = gen
		left = append(left, r.Newest())
		for range absence {
			boot()
		}
		require.Len(t, r.History, MaxHistory)
		require.Subset(t, r.History, left)
		require.Equal(t, gen-recentBranches/2+1, r.History[recentBranches-1].Gen, "the recent branches have no gap")
	}
	require.Equal(t, r.Positions, ParseCopyRecord(r.Encode()).Positions)
}

func FuzzCopyRecord(f *testing.F) {
	whole := &CopyRecord{Origin: 1 << 63, Partial: true, Since: 3, Chosen: 9, Over: Nodes(1, 2), History: []Branch{{9, 7}, {3, 1 << 40}}}
	encoded := whole.Encode()
	require.Equal(f, whole, ParseCopyRecord(encoded))
	const appended = 5 // numbers that earlier releases leave out, which are all 0 here
	for cut := range len(encoded) - appended {
		require.Nil(f, ParseCopyRecord(encoded[:cut]))
	}
	require.Equal(f, whole, ParseCopyRecord(encoded[:len(encoded)-appended]))
	f.Add(whole.BranchedByChoice(Branch{11, 3}, 2).Encode())
	f.Add(encoded)
	f.Add(whole.Positioned(&[MaxNode + 1]Gen{2: 3, 5: 9}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r := ParseCopyRecord(b); r != nil {
			require.Equal(t, r, ParseCopyRecord(r.Encode()))
		}
	})
}

func TestFailBackIsNoRewind(t *testing.T) {
	for _, r := range []*CopyRecord{
		{Chosen: 5},
		{Chosen: 9, FailedBack: true, RewoundBefore: 5},
		{Chosen: 9, FailedBack: true, RewoundBefore: 5, Positions: []CopyPosition{{Host: 1, Gen: 2}}},
	} {
		require.Equal(t, r, ParseCopyRecord(r.Encode()))
		require.EqualValues(t, 5, r.Rewound())
	}
}

func TestRecordKeepsTheForkOfAnAbsentCopy(t *testing.T) {
	left := Branch{Gen: 3, ID: 3}
	r := (&CopyRecord{}).Branched(Branch{Gen: 1, ID: 1}).Branched(left).Positioned(&[MaxNode + 1]Gen{2: left.Gen})
	r.Progress, r.Common = 8, 7
	for gen := Gen(4); gen < 2*MaxHistory; gen++ {
		r = r.Branched(Branch{Gen: gen, ID: uint64(gen)}).Positioned(&[MaxNode + 1]Gen{1: gen})
	}
	require.Len(t, r.Forks, maxForks)
	require.Equal(t, Fork{From: left.ID, Gen: 4, Progress: 8, Common: 7}, ParseCopyRecord(r.Encode()).EndOf(left))
}
