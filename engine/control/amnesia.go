package control

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"holdfast/engine/model"
)

// Observe notes that subject's disk holds, or once held, pos. It comes from
// subject itself or from a third member; what is known only rises.
func (l *Log) Observe(subject model.NodeID, pos model.Position) {
	if subject != model.NoNode && subject <= model.MaxNode && subject != l.cfg.ID {
		l.state.known[subject] = l.state.known[subject].Max(pos)
		l.knownInEra[subject] = maxInNewestEra(l.knownInEra[subject], pos)
		l.overruledIn(pos.Term)
	}
}

// Known returns the most that is known of subject's disk, from all eras together. Zero: nothing.
func (l *Log) Known(subject model.NodeID) model.Position {
	switch {
	case subject == l.cfg.ID:
		return l.state.peak
	case subject > model.MaxNode:
		return model.Position{}
	default:
		return l.state.known[subject]
	}
}

// KnownByEra is Known of another member, as it is told to that member and to others. newest is the most that is known from
// the newest era that subject was seen in. earlierIndex is a higher index from before that era, or 0. The receiver passes both
// to Confirm or Observe: first newest, and then earlierIndex as a position without a term.
func (l *Log) KnownByEra(subject model.NodeID) (newest model.Position, earlierIndex uint64) {
	if subject > model.MaxNode {
		return model.Position{}, 0
	}
	newest = l.knownInEra[subject]
	if index := l.state.known[subject].Index; index > newest.Index {
		earlierIndex = index
	}
	return newest, earlierIndex
}

// Probation reports whether this member still waits for a peer to confirm that
// its disk has not gone back. Until then it takes no part.
func (l *Log) Probation() bool { return l.probation }

// Amnesia reports whether this member forgot something, or an override voids what it knows, and has not caught up
// since. It has to catch up with a leader that does not rely on what it lacks. Until then it does not vote.
//
// Any message may bring a member into the term of an override without the log of that era. It must not take part in the
// elections of the era then.
func (l *Log) Amnesia() bool {
	own := l.lastTerm()
	void := overridden(own, max(l.state.term, l.role.term))
	return l.state.floor > 0 && own <= l.state.floor || void
}

// Confirm tells this member what a peer remembers of it: the peer's KnownByEra of
// this member, asked after this member's start. The first call ends the probation. Calls after that
// matter too: a peer that was away may remember more than the first one did.
func (l *Log) Confirm(now model.Time, known model.Position) {
	l.now = now
	if l.probation {
		l.probation = false
		l.campaignAt = now.Add(l.jitter(l.pace()))
		if !l.cfg.Witness { // soon: if nobody leads, guests may wait for this member; if somebody does, the others keep the request
			l.campaignAt = now.Add(l.jitter(l.cfg.ResendEvery))
		}
	}
	l.Remind(known)
}

// Remind is like Confirm, for what a peer may have said before this member's start. That can prove a loss, but cannot rule one out,
// so the probation goes on.
func (l *Log) Remind(known model.Position) {
	if l.state.peak.Before(known) {
		l.forget(known)
	}
}

// forget draws the consequences of having lost the end of the log: see the
// package comment. The floor covers the highest term in which this member can
// have promised anything, as far as anybody knows.
func (l *Log) forget(known model.Position) {
	l.state.peak = l.state.peak.Max(known)
	l.needState, l.wentBack = true, true
	ownOverride := l.Era()%eraRound == uint64(l.cfg.ID)
	if ownOverride && known.Term>>eraShift < l.Era() {
		return // the override has voided what this member promised then
	}
	l.amnesia = true
	l.state.floor = max(l.state.floor, l.state.peak.Term, l.state.term, l.role.term)
	l.raiseTerm(l.state.floor + 1)
}

// WentBack reports whether this member has found out, since the last Drain, that its disk lost the end of the log. No
// later incarnation can find that out again. So whatever follows from it must be stored with SetNote before the next Drain.
func (l *Log) WentBack() bool { return l.wentBack }

// Recovered reports whether this member takes part in the log, and has applied everything that it ever forgot or that
// an override replaced.
func (l *Log) Recovered() bool {
	term, err := l.disk.Term(l.applied)
	return err == nil && term > l.state.floor && !l.probation && !l.Amnesia()
}

// Pad appends an entry without content, if this member leads and can commit it. That raises the peak of every member,
// so that a disk which goes back to an earlier time is detected.
func (l *Log) Pad() bool { return l.CaughtUp() && l.Quorate() && l.node.Propose(nil) == nil }

// PeerAmnesia says that node's disk went back. This member may lead in a term in which node acknowledged what it
// forgot. Then it gives that term up and campaigns for a new one, whose votes and acknowledgements are all new. It
// would do so anyway when node answers; this is faster.
func (l *Log) PeerAmnesia(now model.Time, node model.NodeID) {
	l.now = now
	if !l.role.leading || l.role.term > l.Known(node).Term {
		return
	}
	l.raiseTerm(l.role.term + 1)
	if l.mayCampaign() {
		l.campaign(now)
	}
}

// leastSkippedTerms is more than the elections that an image usually misses. Up to as many again are skipped at random, so if the lost
// history skipped from the same term too, the two meet once in so many times.
const leastSkippedTerms = 128

// SetIncarnation gives the number of this incarnation, for a caller that did not know it in New. An incarnation after a restore then skips other terms.
func (l *Log) SetIncarnation(incarnation uint64) { l.cfg.Incarnation = incarnation }

// skipTerms moves an election that this member has just begun to a later term, if it was away and a voter still is. That voter may have
// decided in the next terms, with a member that has since forgotten it. A second leader in one of those terms would write other entries
// with the same index and term, and nobody could ever tell the two logs apart.
func (l *Log) skipTerms() {
	absent := l.Voters() &^ l.heard.With(l.cfg.ID)
	if !l.wasAway || absent.Empty() || l.node.BasicStatus().RaftState != raft.StateCandidate {
		return
	}
	l.wasAway = false
	more := (uint64(l.jitter(leastSkippedTerms)) + l.cfg.Incarnation) % leastSkippedTerms
	l.raiseTerm(l.role.term + leastSkippedTerms + more)
	// This makes raft campaign without a pre-vote, which has just been won.
	l.step(&pb.Message{Type: pb.MsgTimeoutNow.Enum(), From: new(uint64(l.cfg.ID)), Term: new(l.role.term)})
}

// raiseTerm makes raft a follower without a leader in a higher term. Raft does so for every message of a higher term,
// and MsgForgetLeader does nothing else.
func (l *Log) raiseTerm(term uint64) {
	if term > l.role.term {
		l.step(&pb.Message{Type: pb.MsgForgetLeader.Enum(), From: new(uint64(l.cfg.ID)), Term: new(term)})
	}
}
