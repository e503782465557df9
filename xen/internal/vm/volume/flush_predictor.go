package volume

import "holdfast/xen/disk/nbd"

// flushPredictor recognizes a guest that flushes after each write, as a database does with its log, and has its writes made durable at
// once. Each flush then finds nothing to do, so a commit waits for the peer once and not twice. A wrong prediction costs one flush.
type flushPredictor struct {
	writes int // since the last flush
	streak int // flushes in a row that followed a single write
}

// minStreak is the streak from which a flush is predicted.
const minStreak = 4

// durable takes note of a request, and reports whether it is a write that should be durable before its reply.
func (p *flushPredictor) durable(r *nbd.Request) bool {
	switch {
	case r.Op == nbd.Write && r.FUA:
		return true
	case r.Op == nbd.Write:
		if p.writes++; p.writes > 1 || r.Length > smallPiece { // each piece would be flushed
			p.streak = 0
		}
		return p.streak >= minStreak
	case r.Op == nbd.Flush:
		if p.writes == 1 {
			p.streak++
		}
		p.writes = 0
	}
	return false
}
