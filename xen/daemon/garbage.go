package daemon

import (
	"os"
	"runtime/debug"
)

// By itself Go's runtime lets the heap double between two collections. A daemon's is small, and all that a guest reads and writes passes through it:
// that would be a collection for every few MiB. With a large checkpoint the heap is large, and would take twice that of dom0's little memory.
const (
	// garbagePercent is by how much the heap grows between two collections.
	garbagePercent = 20
	// garbageLeast is by how many bytes it grows at least.
	garbageLeast = 16 << 20
)

// ballast counts as part of the heap. Nobody touches it, so it takes no memory.
var ballast []byte

// BoundGarbage has this process collect its garbage as suits a daemon, unless GOGC says how.
func BoundGarbage() {
	if os.Getenv("GOGC") == "" {
		ballast = make([]byte, garbageLeast*100/garbagePercent)
		debug.SetGCPercent(garbagePercent)
	}
}
