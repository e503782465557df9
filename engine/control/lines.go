package control

import (
	"time"

	"holdfast/engine/model"
)

// A line between two members may carry so little that neither heartbeats stop nor decisions get through. Members tell each other whom
// they hear, and whom badly. A line is good if each of its ends hears the other one well. Two things follow:
//
//	a ═══ w ═══ b      a message between members whose line is bad goes through a third one with good lines to both
//	 ╲_ _ _ _ ╱
//
//	a leader without good lines to a majority is given up by the others, as soon as one of them could do better
//
// Nothing here bears on safety: who may lead, and what is decided, is settled by votes and acknowledgements as ever.
type lines struct {
	well  [model.MaxNode + 1]model.NodeSet // whom each member hears well, as it says; empty: it has not said
	badly [model.MaxNode + 1]model.NodeSet // whom it hears badly
	poor  model.NodeID                     // the leader that is given up because of its lines; NoNode: none is
	since model.Time                       // since when another voter could do better; 0: none could
	askAt model.Time                       // when to campaign for that reason

	remote, local model.NodeSet // see SetRemote
}

// good reports whether a and b hear each other well.
func (l *lines) good(a, b model.NodeID) bool { return l.well[a].Has(b) && l.well[b].Has(a) }

// able reports whether a member has good lines to so many of the voters that it can lead.
func (l *Log) able(id model.NodeID) bool { return l.ableWith(id, l.Voters()) }

// ableWith is able if only some members count.
func (l *Log) ableWith(id model.NodeID, some model.NodeSet) bool {
	voters, n := l.Voters(), 0
	for rest := voters & some; !rest.Empty(); rest = rest.Without(rest.First()) {
		if v := rest.First(); v == id || l.good(id, v) {
			n++
		}
	}
	return 2*n > voters.Len()
}

// Lines says whom a member hears, and whom of them badly, be it this member or one that is heard. It is for every heartbeat, and reports whether this member
// acted on it, so that Drain has something to do.
func (l *Log) Lines(now model.Time, who model.NodeID, hears, badly model.NodeSet) bool {
	l.now = now
	l.well[who], l.badly[who] = hears&^badly, badly
	if who != l.cfg.ID {
		return false // once for every heartbeat of this member is enough
	}
	return l.judgeLeader()
}

// judgeLeader gives up a leader that cannot get decisions through, or only slowly, while another voter could. It waits until that has
// been so for as long as campaigns are apart.
func (l *Log) judgeLeader() bool {
	lead := l.role.lead
	if lead == model.NoNode || l.role.leading {
		return false
	}
	var better model.NodeSet
	switch {
	case !l.able(lead):
		better = l.betterVoters()
	case l.remote.Has(lead):
		better = l.localLeaders()
	}
	if better.Empty() {
		l.poor, l.since = model.NoNode, 0
		return false
	}
	if l.since == 0 {
		l.since = l.now
	}
	if l.now < l.since.AddAligned(l.cfg.ElectionTimeout/4, l.cfg.Grid) {
		return false
	}
	if l.poor != lead {
		l.poor = lead
		l.releaseHeld()
		l.askAt = l.now.Add(2 * time.Duration((better & (1<<l.cfg.ID - 1)).Len()) * l.cfg.ResendEvery)
		if l.defers() {
			l.askAt = l.askAt.Add(l.pace())
		}
	}
	if better.Has(l.cfg.ID) && l.mayCampaign() && l.now >= l.askAt {
		l.askAt = l.now.Add(l.jitter(l.pace()))
		l.campaign(l.now)
	}
	return true
}

// betterVoters returns the voters that are heard, this one included, and could lead.
func (l *Log) betterVoters() (better model.NodeSet) {
	for rest := l.Voters() & l.heard.With(l.cfg.ID); !rest.Empty(); rest = rest.Without(rest.First()) {
		if l.able(rest.First()) {
			better = better.With(rest.First())
		}
	}
	return better
}

// mostWays is how many copies of a message are sent when every way is bad.
const mostWays = 3

// ways returns the members that a message for another one is sent to: that one itself, or members that pass it on. The
// latter serve when the other one is silent here, or hears this member badly. If every way is bad, the message goes
// several of them, because raft does not mind copies. They are few: a host that has stood still hears everybody badly
// for a while, and has much to say.
func (l *Log) ways(to model.NodeID) model.NodeSet {
	silent := l.suspected.Has(to)
	if !silent && !l.badly[l.cfg.ID].Has(to) && !l.badly[to].Has(l.cfg.ID) {
		return model.Nodes(to)
	}
	others := (l.heard & (l.Voters() | l.Learners())).Without(to)
	for rest := others; !rest.Empty(); rest = rest.Without(rest.First()) {
		if third := rest.First(); l.good(l.cfg.ID, third) && l.good(third, to) {
			return model.Nodes(third)
		}
	}
	switch {
	case !silent:
		few := model.Nodes(to)
		for ; !others.Empty() && few.Len() < mostWays; others = others.Without(others.First()) {
			few = few.With(others.First())
		}
		return few
	case others.Empty():
		return model.Nodes(to)
	default:
		return model.Nodes(others.First())
	}
}
