package daemon

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The heap may grow by about as many bytes whether it is small or large, and follows in both directions.
func TestBoundGarbage(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	t.Setenv("GOGC", "")
	BoundGarbage()
	for _, held := range []int{0, 64 << 20, 8 << 20} {
		checkpoint := make([]byte, held)
		require.Eventually(t, func() bool {
			runtime.GC()
			heap := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"}}
			metrics.Read(heap)
			growth := heap[0].Value.Uint64() - heap[1].Value.Uint64()
			return growth > garbageBytes*2/3 && growth < garbageBytes*3/2
		}, 10*time.Second, 10*time.Millisecond, "with %d bytes alive", held)
		runtime.KeepAlive(checkpoint)
	}
}
