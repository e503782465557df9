package engine

import (
	"math/bits"
	"time"

	"holdfast/engine/model"
)

// linkQuality is how well a peer is heard on one link. It has one bit for each of the last 32 heartbeats that were due: 1
// if it did not come in time. A link that is silent for longer is down, which link.up says. A bad link works, but loses
// so much that anything which needs several messages in a row takes too long.
type linkQuality struct {
	missed uint32
	bad    bool
}

// A link is bad from badAfter missed heartbeats on, and until no more than badUntil are.
const (
	badAfter = 8
	badUntil = 2
)

// beat takes that a heartbeat came after a silence, where one is due every so often. What is silent for patience is down: that counts as one outage,
// however long it was.
func (h *linkQuality) beat(silence, every, patience time.Duration) {
	due := min(silence+every/2, patience) / every
	if due <= 0 {
		return
	}
	h.missed = h.missed<<due | (1<<due - 2)
	switch n := bits.OnesCount32(h.missed); {
	case n >= badAfter:
		h.bad = true
	case n <= badUntil:
		h.bad = false
	}
}

// badLinks returns the links that work, and on which the peer is heard badly.
func (p *peer) badLinks() (links uint8) {
	for l := range p.links {
		if w := &p.links[l]; w.up && w.bad {
			links |= 1 << l
		}
	}
	return links
}

// lateLinks returns the links that came back from an outage with a delay. Only the receiver sees a delay in one direction, so it has to
// tell the peer to avoid them. A link that merely falls behind under load is not among them: its load would only move to the next one.
func (p *peer) lateLinks() (links uint8) {
	for l := range p.links {
		if p.links[l].late {
			links |= 1 << l
		}
	}
	return links
}

// heardBadly returns the members that this node hears, but on no link well.
func (n *Node) heardBadly() (s model.NodeSet) {
	for _, id := range n.others {
		p := &n.peers[id]
		if bad := p.badLinks(); bad != 0 && bad == p.upLinks() {
			s = s.With(id)
		}
	}
	return s
}

func (p *peer) upLinks() (links uint8) {
	for l := range p.links {
		if p.links[l].up {
			links |= 1 << l
		}
	}
	return links
}

// tellLines tells the control log whom a member hears, and whom of them badly, and lets it act on that.
func (n *Node) tellLines(who model.NodeID, hears, badly model.NodeSet) {
	if n.log.Lines(n.now, who, hears, badly) {
		n.logBusy = true
	}
}
