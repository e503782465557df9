package mirror

import (
	"slices"

	"holdfast/engine/model"
)

// A sequential writer would wait for both write-intent logs at every extent. So a write that continues a run of marked extents also marks
// some beyond its own. That keeps R7. After a crash these extents are resynced in vain, and lose their checksums like those that were
// written. The primary decides for both copies, because the replica forgets only marks of which the primary knows.

// extentsAhead returns how many extents a write marks beyond its last one. That is as many as are marked right before it, so the
// distance doubles from one record to the next, like a readahead window.
func (p *Primary) extentsAhead(io *model.IO) (ahead uint32) {
	if io.Op != model.OpWrite || p.localState != InSync {
		return 0
	}
	sequential := p.streams.continues(io)
	_, last := io.Extents(p.cfg.ExtentSectors)
	entersExtent := io.Sector <= uint64(last)*uint64(p.cfg.ExtentSectors)
	if !entersExtent || !sequential || p.recorded.Has(last) {
		return 0
	}
	for ahead < min(p.cfg.MarkAhead, last) && p.marked.Has(last-1-ahead) {
		ahead++
	}
	return ahead
}

// streams are the sectors at which the latest writes have ended, apart from those that another one has continued.
type streams struct {
	ends [16]uint64
	next int // the one to be replaced
}

// continues takes note of a write, and reports whether it begins where a recent one has ended.
func (s *streams) continues(io *model.IO) bool {
	end := io.Sector + uint64(io.Count)
	if i := slices.Index(s.ends[:], io.Sector); i >= 0 {
		s.ends[i] = end
		return true
	}
	s.ends[s.next], s.next = end, (s.next+1)%len(s.ends)
	return false
}

// intentOf returns the extents that a write marks.
func (c *Config) intentOf(io *model.IO, ahead uint32) (first, last uint32) {
	first, last = io.Extents(c.ExtentSectors)
	return first, max(last, uint32(min(uint64(last)+uint64(ahead), uint64(c.Extents-1))))
}
