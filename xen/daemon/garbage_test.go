package daemon

import (
	"os"
	"os/exec"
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

// inOwnProcess reports whether this process is there for one test. If not, it has the test done in such a one.
func inOwnProcess(t *testing.T) bool {
	const alone = "HOLDFAST_TEST_CHILD"
	if os.Getenv(alone) != "" {
		return true
	}
	command := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v")
	command.Env = append(os.Environ(), alone+"=yes")
	said, err := command.CombinedOutput()
	require.NoError(t, err, "%s", said)
	return false
}
