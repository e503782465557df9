package model

import (
	"cmp"
	"slices"
)

// A record has room for MaxHistory branches, and a VM may begin any number of them while a host with one of its copies is away. So a full
// history does not forget its oldest branch, but one that no other copy is likely to have as its newest:
//
//	newest                                                      oldest
//	z y x w v u t s r q p o n m l k   j i h g   ┄┄┄┄┄┄┄┄┄┄┄   f e d c b a
//	└──────────── recent ─────────┘   the next   forgotten    └─ kept ──┘ a is the position of an absent copy
//	                                  to go
//
// To forget a branch is always safe. At worst, a copy that is obsolete is kept until an operator discards it.

const (
	// recentBranches are always kept, because messages and resyncs that are under way refer to them.
	recentBranches = 16
	// positionSpan is how many branches are kept from a position on. A copy may have taken a few more before that became known.
	positionSpan = 6
	// maxPositions is how many hosts a record has room for. It is more than enough unless a VM keeps moving to new ones.
	maxPositions = 12
)

// CopyPosition says that the copy on a host has a branch that began in a generation, and perhaps later ones.
type CopyPosition struct {
	Host NodeID `json:"host"`
	Gen  Gen    `json:"gen"`
}

// Positioned returns the record with the positions of some more hosts, or later ones for those that it has. known has a generation for
// each host, or 0. One that is later than the newest branch is about another history, and is left out.
func (r CopyRecord) Positioned(known *[MaxNode + 1]Gen) *CopyRecord {
	var latest [MaxNode + 1]Gen
	note := func(host NodeID, gen Gen) {
		if host <= MaxNode && gen <= r.Newest().Gen {
			latest[host] = max(latest[host], gen)
		}
	}
	for _, p := range r.Positions {
		note(p.Host, p.Gen)
	}
	for host, gen := range known {
		note(NodeID(host), gen)
	}
	r.Positions = nil
	for host, gen := range latest {
		if gen != 0 {
			r.Positions = append(r.Positions, CopyPosition{Host: NodeID(host), Gen: gen})
		}
	}
	slices.SortStableFunc(r.Positions, func(a, b CopyPosition) int { return cmp.Compare(b.Gen, a.Gen) })
	r.Positions = r.Positions[:min(len(r.Positions), maxPositions)]
	return &r
}

// leastNeededBranch returns the index of the branch that is farthest after a position, and of several such the oldest.
func (r *CopyRecord) leastNeededBranch() int {
	oldest := len(r.History) - 1
	least, farthest := oldest, r.distanceFromPosition(oldest)
	for i := oldest - 1; i >= recentBranches; i-- {
		// The last branch of an era shows that a copy with an older one needs a full resync; see mirror.IntentSuffices.
		endsEra := r.History[i].Gen.Era() != r.History[i-1].Gen.Era()
		if distance := r.distanceFromPosition(i); distance > farthest && !endsEra {
			least, farthest = i, distance
		}
	}
	return least
}

// distanceFromPosition returns how many branches lie between the nearest position and the branch at an index, or at most positionSpan.
func (r *CopyRecord) distanceFromPosition(index int) int {
	nearest := positionSpan
	for _, p := range r.Positions {
		if r.History[index].Gen < p.Gen {
			continue
		}
		between := 0
		for _, older := range r.History[index+1:] {
			if older.Gen >= p.Gen {
				between++
			}
		}
		nearest = min(nearest, between)
	}
	return nearest
}
