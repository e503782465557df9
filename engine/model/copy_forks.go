package model

import "slices"

// maxForks is how many forks a record has room for. Those that follow the position of another copy are kept longest.
const maxForks = 6

// Fork says where and why a history left one of its branches. Another copy may have gone further in that branch.
type Fork struct {
	// From is the ID of the branch, or 0 if the history was empty. Gen is the generation in which the next branch began.
	From uint64 `json:"from"`
	Gen  Gen    `json:"gen"`
	// Progress and Common are those of the record at that moment.
	Progress uint64 `json:"progress,omitempty"`
	Common   uint64 `json:"common,omitempty"`
	// ChosenOn is the host whose copy an operator chose then, although it may have lacked acknowledged writes; otherwise NoNode.
	ChosenOn NodeID `json:"chosenOn,omitempty"`
}

// EndOf returns how far this history has followed a branch. The Progress is 0 if that is not known.
func (r *CopyRecord) EndOf(b Branch) Fork {
	if b == r.Newest() {
		return Fork{From: b.ID, Progress: r.Progress, Common: r.Common}
	}
	if i := slices.IndexFunc(r.Forks, func(f Fork) bool { return f.From == b.ID }); i >= 0 {
		return r.Forks[i]
	}
	return Fork{}
}

// addFork notes that the newest branch ends in a generation.
func (r *CopyRecord) addFork(gen Gen, chosenOn NodeID) {
	if r.Progress == 0 && chosenOn == NoNode {
		return
	}
	fork := Fork{From: r.Newest().ID, Gen: gen, Progress: r.Progress, Common: r.Common, ChosenOn: chosenOn}
	r.Forks = slices.Concat([]Fork{fork}, r.Forks)
	for len(r.Forks) > maxForks {
		i := r.leastNeededFork()
		r.Forks = slices.Delete(r.Forks, i, i+1)
	}
}

// leastNeededFork returns the index of the oldest fork that is not the first one after a position, or else that of the oldest.
func (r *CopyRecord) leastNeededFork() int {
	oldest := len(r.Forks) - 1
	for i := oldest; i > 0; i-- {
		isFirstAfter := func(p CopyPosition) bool {
			return p.Gen < r.Forks[i].Gen && (i == oldest || r.Forks[i+1].Gen <= p.Gen)
		}
		if !slices.ContainsFunc(r.Positions, isFirstAfter) {
			return i
		}
	}
	return oldest
}
