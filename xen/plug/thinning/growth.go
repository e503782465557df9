package thinning

const (
	// smallEpoch is the number of bytes below which an epoch has too few ACKs to matter, and says nothing about the window.
	smallEpoch = 6000
	// A stream begins with fullCredit. An epoch that is half as large again as the one before earns 1, and any other costs stallCost. So
	// thinning survives a window that checkpoints cut into uneven parts, and ends after four epochs without growth.
	fullCredit, stallCost = 8, 2
)

// growth decides for how long a stream is thinned: while it grows as in slow start.
type growth struct {
	key      uint64 // of the connection
	mss      uint32 // that the sender has announced
	position uint32 // the sequence number at the last mark
	previous uint32 // bytes in the last epoch that was not small
	credit   int    // thinning has ended for good if this is not positive
}

func newGrowth(key uint64, s syn) growth {
	g := growth{key: key, mss: s.mss, position: s.seq}
	if s.linux {
		g.credit = fullCredit
	}
	return g
}

func (g *growth) thinned() bool { return g.credit > 0 }

// advance notes that the stream has reached a position at a mark, and returns its part in that epoch.
func (g *growth) advance(position uint32) span {
	epoch := span{from: g.position, length: position - g.position}
	g.position = position
	if epoch.length < smallEpoch || !g.thinned() {
		return epoch
	}
	if uint64(epoch.length) >= uint64(g.previous)*3/2 {
		g.credit = min(g.credit+1, fullCredit)
	} else {
		g.credit -= stallCost
	}
	g.previous = epoch.length
	return epoch
}
