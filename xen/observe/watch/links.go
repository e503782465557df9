package watch

import (
	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
)

// linkStates are a member's links to another one. Each link has the bit 1<<model.Link.
type linkStates struct {
	Present uint8 `json:"present"`
	Up      uint8 `json:"up"`
}

// ownLinks returns this member's links, by the member at their other end.
func ownLinks(n *node.Snapshot) map[model.NodeID]linkStates {
	links := map[model.NodeID]linkStates{}
	for _, other := range n.Others() {
		links[other.ID] = linkStates{Present: other.Links, Up: other.Up}
	}
	return links
}

// links returns the links between all pairs of members.
func (b *builder) links(n *node.Snapshot) (all []*v1.MemberLink) {
	seenBy := map[model.NodeID]map[model.NodeID]linkStates{}
	for id, r := range b.reports {
		seenBy[id] = r.Links
	}
	seenBy[n.Self()] = ownLinks(n) // newer than its report
	members := n.Members().All()
	for from := range members.All() {
		members = members.Without(from)
		for to := range members.All() {
			var ends []linkStates
			for _, pair := range [][2]model.NodeID{{from, to}, {to, from}} {
				if end, reported := seenBy[pair[0]][pair[1]]; reported {
					ends = append(ends, end)
				}
			}
			for l := range model.Link(model.NumLinks) {
				if n.Member(from).Addresses[l] == "" || n.Member(to).Addresses[l] == "" {
					continue
				}
				if state, present := linkState(ends, l); present {
					all = append(all, &v1.MemberLink{From: n.MemberName(from), To: n.MemberName(to), Name: l.String(), State: state})
				}
			}
		}
	}
	return all
}

// linkState combines what the ends of a link have reported. present is false if none of them uses the link.
func linkState(ends []linkStates, l model.Link) (state v1.MemberLink_State, present bool) {
	state = v1.MemberLink_NOT_KNOWN
	for _, end := range ends {
		switch {
		case end.Present&(1<<l) == 0:
		case end.Up&(1<<l) == 0:
			return v1.MemberLink_DOWN, true
		default:
			state = v1.MemberLink_UP
		}
	}
	return state, len(ends) == 0 || state == v1.MemberLink_UP
}
