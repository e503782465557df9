package control

import "holdfast/engine/model"

// A member at a recovery site may be 100 ms away. As a voter it delays nothing while the others are a majority. As the leader
// it would add two round trips to every decision. So it campaigns late, and the others replace it if they can do without it.
// As in lines.go, nothing here bears on safety.

// SetRemote says which members are far from the hosts on which VMs wait for decisions, and which are those hosts.
// A witness is neither. All members should be told the same.
func (l *Log) SetRemote(remote, local model.NodeSet) { l.remote, l.local = remote, local }

// defers reports whether this member lets others campaign first.
func (l *Log) defers() bool {
	return l.cfg.Witness || l.remote.Has(l.cfg.ID) && !(l.Voters()&l.local&^l.suspected).Empty()
}

// localLeaders returns the local voters that are heard, this one included, and have good lines to a majority without remote ones.
func (l *Log) localLeaders() (leaders model.NodeSet) {
	for rest := l.Voters() & l.local & l.heard.With(l.cfg.ID); !rest.Empty(); rest = rest.Without(rest.First()) {
		if l.ableWith(rest.First(), l.heard.With(l.cfg.ID)&^l.remote) {
			leaders = leaders.With(rest.First())
		}
	}
	return leaders
}
