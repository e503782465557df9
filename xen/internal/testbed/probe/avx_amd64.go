package probe

import "sync/atomic"

// holdAVX loads a pattern into a YMM register, and compares the two until holding is 0. After a difference it loads the pattern again.
//
//go:noescape
func holdAVX(pattern *[4]uint64, holding *atomic.Int32, checks, changes *atomic.Int64)
