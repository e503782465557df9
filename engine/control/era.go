package control

import (
	"holdfast/engine/model"
)

// A term says from which override the log of its leader descends. Its upper half is the era of that override. The lower
// half counts the elections since:
//
//	term = era << 32 + elections        era = 64 × round + member
//
// A log without an override is in era 0. The member that is to go on alone takes the first round above everything that
// it knows, and its own place in it. This keeps eras apart:
//
//   - Two members have different places. Of one member, the later override knows of the earlier one. So no two
//     overrides share an era, even if they do not know of each other.
//   - No number of elections leads from one era into another.
//   - Only members whose log is of an era take part in its elections (Amnesia). So a term belongs to descendants of one
//     override, and entries of one index and term are equal, as raft needs.
//
// Earlier versions raised the term by 2²⁰ and called the era like the term. All their terms are in era 0 here, and the
// leap tells them apart. The eras of this version lie above theirs.
const (
	eraShift = 32
	eraRound = uint64(model.MaxNode) + 1 // divides model.FirstEra
	leap     = 1 << 19                   // more than the terms that a member can miss, even 2,000 skips; less than what earlier versions skipped
)

// eraAfter returns the era of an override by a member that knows of nothing in a higher term.
func eraAfter(term uint64, id model.NodeID) uint64 {
	era := term >> eraShift
	if era == 0 {
		era = term // of an earlier version, or far below FirstEra
	}
	return max(model.FirstEra, (era/eraRound+1)*eraRound) + uint64(id)
}

// overridden reports whether somebody who is in term must know of an override that is not in a log of term own.
func overridden(own, term uint64) bool {
	return term>>eraShift > own>>eraShift || term >= own+leap
}

// Era returns the era of the term that this member is in.
func (l *Log) Era() uint64 { return max(l.state.term, l.role.term) >> eraShift }

// SameEra reports whether a member at pos is in the era of this member's log.
func (l *Log) SameEra(pos model.Position) bool {
	return pos.Term>>eraShift == l.Era() && l.lastTerm()>>eraShift == l.Era()
}

// maxInNewestEra returns the position of the higher era, or the maximum of two in the same era.
func maxInNewestEra(p, q model.Position) model.Position {
	switch {
	case p.Term>>eraShift > q.Term>>eraShift:
		return p
	case p.Term>>eraShift < q.Term>>eraShift:
		return q
	}
	return p.Max(q)
}
