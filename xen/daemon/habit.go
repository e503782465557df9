package daemon

import "holdfast/xen/disk/nbd"

// habit notices a guest that flushes after each write, as a database does with its log. Its writes are made durable at once. Then each flush finds
// nothing to do, and a commit waits for the other host once, not twice. A wrong guess costs one flush.
type habit struct {
	writes int // since the last flush
	streak int // flushes in a row that followed a single write
}

// habitual is how often a guest has to do so before it is expected to.
const habitual = 4

// durable takes note of a request, and reports whether it is a write that is to be durable before its answer.
func (h *habit) durable(r *nbd.Request) bool {
	switch {
	case r.Op == nbd.Write && r.FUA:
		return true
	case r.Op == nbd.Write:
		if h.writes++; h.writes > 1 || r.Length > pieceBytes { // each piece would be flushed
			h.streak = 0
		}
		return h.streak >= habitual
	case r.Op == nbd.Flush:
		if h.writes == 1 {
			h.streak++
		}
		h.writes = 0
	}
	return false
}
