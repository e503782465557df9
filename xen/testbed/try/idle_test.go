package try

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// BenchmarkIdle reports the share of one processor that the pool takes while nobody watches it. Each operation is a second.
func BenchmarkIdle(b *testing.B) {
	p, err := Start(b.Context(), Options{})
	require.NoError(b, err)
	defer p.Close()
	used := func() time.Duration {
		var usage syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := used()
	for b.Loop() {
		time.Sleep(time.Second)
	}
	b.ReportMetric(100*(used()-before).Seconds()/b.Elapsed().Seconds(), "cpu-%")
}
