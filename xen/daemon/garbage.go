package daemon

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// By itself Go's runtime lets the heap double between two collections. A daemon's is small, and all that a guest reads and writes passes through it:
// that would be a collection for every few MiB. With a large checkpoint the heap is large, and would take twice that of dom0's little memory.
const (
	// garbageBytes is by how much the heap grows between two collections.
	garbageBytes = 16 << 20
	// leastPercent keeps collections of a large heap rare. Above mostPercent the runtime's smallest heap, 4 MiB at 100, would exceed garbageBytes.
	leastPercent, mostPercent = 20, 400
)

// BoundGarbage has this process collect its garbage as suits a daemon, unless GOGC says how.
func BoundGarbage() {
	if os.Getenv("GOGC") == "" {
		boundGarbage(0)
	}
}

// boundGarbage fits the growth to what the last collection found alive, and does so again after the next one.
func boundGarbage(percent uint64) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	fits := min(max(100*garbageBytes/max(live[0].Value.Uint64(), 1), leastPercent), mostPercent)
	if fits < percent-percent/8 || fits > percent+percent/8 { // each change stops all goroutines for a moment
		percent = fits
		debug.SetGCPercent(int(percent))
	}
	runtime.AddCleanup(new([32]byte), boundGarbage, percent) // smaller objects share their end with others
}
