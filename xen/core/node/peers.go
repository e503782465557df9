package node

import "holdfast/engine/model"

// Reach returns the members that this one hears, itself included, and those that it or any of them hears.
func (r *reader) Reach() (heard, reached model.NodeSet) {
	heard = model.Nodes(r.self)
	for _, o := range r.source.Others() {
		if o.Heard {
			heard, reached = heard.With(o.ID), reached|o.Hears
		}
	}
	return heard, reached | heard
}

// Overdue reports whether a member has been silent for three eighths of the failure timeout: by default, for three heartbeats.
func (n *Node) Overdue(id model.NodeID) bool {
	return n.Silence(id) >= n.Timeout(id)*3/8
}

// Linked reports whether this member and another one both have an address on a link.
func (r *reader) Linked(id model.NodeID, l model.Link) bool {
	return r.Member(id).Addresses[l] != "" && r.Member(r.self).Addresses[l] != ""
}
