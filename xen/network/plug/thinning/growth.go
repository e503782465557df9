package thinning

const (
	// smallEpoch is the number of bytes below which an epoch has too few ACKs to matter, and says nothing about the window.
	smallEpoch = 6000
	// fullCredit is for how many epochs a stream counts as growing after it was last seen to. Checkpoints cut its window into uneven parts,
	// so it grows only if an epoch is half as large again as the one that showed that before. Slow start can need two round trips for that,
	// of up to three epochs each.
	fullCredit = 7
)

// growth tells for how long a stream grows as in slow start.
type growth struct {
	key      uint64 // of the connection
	mss      uint32 // that the sender has announced
	linux    bool   // by its SYN
	position uint32 // the sequence number at the last mark
	record   uint32 // bytes in the last epoch that has shown growth
	credit   int    // it has stopped growing for good if this is not positive
	bulk     bool   // the last epoch with a full segment was not small
}

func newGrowth(key uint64, s syn) growth {
	return growth{key: key, mss: s.mss, linux: s.linux, position: s.seq, credit: fullCredit}
}

func (g *growth) growing() bool { return g.credit > 0 }

func (g *growth) thinned() bool { return g.linux && g.growing() }

// advance notes that the stream has reached a position at a mark, and returns its part in that epoch.
func (g *growth) advance(position uint32) span {
	epoch := span{from: g.position, length: position - g.position}
	g.position = position
	if epoch.length >= g.mss {
		g.bulk = epoch.length >= smallEpoch
	}
	switch {
	case epoch.length < smallEpoch, !g.growing():
	case uint64(epoch.length) >= uint64(g.record)*3/2:
		g.credit, g.record = fullCredit, epoch.length
	default:
		g.credit--
	}
	return epoch
}
