package notify

import (
	"cmp"
	"slices"
	"time"

	"holdfast/engine/model"
)

// candidate is a member that could send.
type candidate struct {
	ID      model.NodeID `json:"id"`
	Quorum  bool         `json:"quorum,omitempty"`
	Witness bool         `json:"witness,omitempty"`
}

// rank sorts candidates: those with quorum first, because they know best; then the witness, which outlives both hosts; then by number.
func rank(candidates []candidate) []candidate {
	first := func(a, b bool) int {
		switch {
		case a == b:
			return 0
		case a:
			return -1
		}
		return 1
	}
	return slices.SortedFunc(slices.Values(candidates), func(a, b candidate) int {
		return cmp.Or(first(a.Quorum, b.Quorum), first(a.Witness, b.Witness), cmp.Compare(a.ID, b.ID))
	})
}

// reached returns this member and those that have answered it, ranked.
func (n *Notifier) reached() []candidate {
	all := []candidate{{n.self, n.view.quorum, n.self == n.view.witness}}
	for id, p := range n.peers {
		if p.Active {
			all = append(all, candidate{id, p.Quorum, id == n.view.witness})
		}
	}
	return rank(all)
}

// candidates adds the best one that each of those has reached. So there is one sender even if one link is down.
func (n *Notifier) candidates() []candidate {
	all := n.reached()
	for id := range n.view.heard.All() {
		p := n.peers[id]
		if p != nil && p.Active && !slices.ContainsFunc(all, func(c candidate) bool { return c.ID == p.Best.ID }) {
			all = append(all, p.Best)
		}
	}
	return rank(all)
}

// informed reports whether this member has tried to learn what all others that it hears have sent.
func (n *Notifier) informed() bool {
	for id := range n.view.heard.All() {
		if p := n.peers[id]; p == nil || !p.tried {
			return false
		}
	}
	return n.settled && n.view.active
}

// sends reports whether this member is the one that writes messages.
func (n *Notifier) sends() bool { return n.informed() && n.candidates()[0].ID == n.self }

const (
	// maxCouriers is how many members take turns with a message. More could get the mail account locked for a wrong password.
	maxCouriers = 3
	// The pause after each has failed begins at minBackoff, and doubles up to maxBackoff.
	minBackoff = 5 * time.Second
	maxBackoff = 2 * time.Minute
	// stallTime is after how long a member stops waiting for another one's turn. Members may disagree about whose it is.
	stallTime = time.Minute
)

// myTurn reports whether a member is to try a message that has failed so many times, the last time so long ago. Members take turns,
// so that they do not all deliver it when the server is back.
func myTurn(self model.NodeID, candidates []candidate, failures int, waited time.Duration) bool {
	couriers := min(len(candidates), maxCouriers)
	var pause time.Duration
	if rounds := failures / couriers; rounds > 0 && failures%couriers == 0 {
		pause = min(minBackoff<<min(rounds-1, 10), maxBackoff)
	}
	position := slices.IndexFunc(candidates, func(c candidate) bool { return c.ID == self })
	if position != failures%couriers {
		pause = maxBackoff + stallTime*time.Duration(1+position)
	}
	return waited >= pause
}
