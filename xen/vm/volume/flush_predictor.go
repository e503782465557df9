package volume

import "holdfast/xen/disk/nbd"

// flushPredictor recognizes the writes that a guest flushes one by one, and has them made durable at once. The flush then finds nothing
// to do, so a commit waits for the peer once and not twice. A wrong prediction costs one flush.
//
// A database does that with each write to its log. A journaling file system alternates: several writes and a flush, then the commit
// record and a flush. So there is one score for the write that follows a single write, and one for the write that follows several.
type flushPredictor struct {
	writes  int    // since the last flush; a large one counts as two
	scores  [2]int // rise whenever a write is flushed alone
	context int    // which of them applies: 1 if the last flush followed several writes
}

// A flush is predicted from minScore on. A hit adds 1, so the score stays up while three of four predictions are right.
const minScore, maxScore, missPenalty = 4, 8, 3

// durable takes note of a request, and reports whether it is a write that should be durable before its reply.
func (p *flushPredictor) durable(r *nbd.Request) bool {
	score := &p.scores[p.context]
	switch {
	case r.Op == nbd.Write && r.FUA:
		return true
	case r.Op == nbd.Write:
		if p.writes++; r.Length > smallPiece { // each piece would be flushed
			p.writes++
		}
		return p.writes == 1 && *score >= minScore
	case r.Op == nbd.Flush && p.writes == 1:
		*score, p.context, p.writes = min(*score+1, maxScore), 0, 0
	case r.Op == nbd.Flush && p.writes > 1:
		*score, p.context, p.writes = max(*score-missPenalty, 0), 1, 0
	}
	return false
}
