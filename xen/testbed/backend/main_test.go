package backend

import (
	"os"
	"testing"

	"github.com/VictoriaMetrics/metrics"
)

func TestMain(m *testing.M) {
	// The first summary of a process starts a goroutine that never ends, which must not happen in a bubble.
	metrics.NewSet().NewSummary("first")
	os.Exit(m.Run())
}
