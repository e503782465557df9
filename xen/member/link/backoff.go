package link

import (
	"errors"
	"net"
	"time"

	"holdfast/engine/model"
)

// longestBackoff bounds the pause between attempts, as Config.Silence does. Members of all releases stop reporting a clone or a stranger
// that has stayed away for three times either, so a longer pause would make their warnings come and go.
const longestBackoff = 10 * time.Second

// pause waits before the next attempt to connect; the last one has taken spent. While the peer refuses this machine, each pause is
// twice as long as the one before. The peer's next heartbeat ends that. A peer that is merely down, or has not decided yet which machine
// is the member, gets no backoff: it has to be reached as soon as that changes.
func (s *sender) pause(spent time.Duration) {
	step := s.n.cfg.Silence / 8
	s.n.pause(step - spent)
	if !s.n.refusing(s.route) {
		s.backoff = 0
		return
	}
	s.backoff = min(max(2*s.backoff, step), s.n.cfg.Silence, longestBackoff)
	for waited := step; waited < s.backoff && s.ctx.Err() == nil && s.n.refusing(s.route); waited += step {
		s.drop()
		s.n.pause(min(step, s.backoff-waited))
	}
}

func (n *Net) setRefusing(id model.NodeID, link model.Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.peers[id].refusing[link] = true
}

func (n *Net) refusing(r route) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.peers[r.to].refusing[r.link]
}

// isAlert reports whether the other end has sent a TLS alert. That is how a member refuses a key that it does not know, and in TLS 1.3
// the client learns of it only after its own handshake is complete.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}
