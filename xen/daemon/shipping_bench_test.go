package daemon_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/testbed/daemontest"
)

// uniqueWrites makes each write differ from the others, or the recovery copy would have most extents already.
type uniqueWrites struct{ target }

func (u uniqueWrites) Write(at int64, data []byte) error {
	binary.LittleEndian.PutUint64(data, rand.Uint64())
	return u.target.Write(at, data)
}

// BenchmarkRecoveryCopy compares a guest's writes with and without a recovery copy, side by side. Its link has HOLDFAST_BENCH_MBIT, by
// default 100. The recovery host shares this machine's processors and disk, which a real one does not, so the benchmark also prints the
// processor time that each write takes on the primary and on the recovery host.
//
// The copy catches up between the rounds, so each begins with empty buffers and its work never slows the other guest down. It does so
// without the limit: one round of large writes takes up to 20 s at 100 Mbit/s.
func BenchmarkRecoveryCopy(b *testing.B) {
	const rounds = 5
	each := time.Duration(number("HOLDFAST_BENCH_MS", 300)) * time.Millisecond
	p := daemontest.StartServers(b)
	remote := []int{p.JoinRemote("c").Pid()}
	without, with := protected(b, daemontest.StartServers(b), "without", "ha"), protected(b, p, "with", "ha")
	occupy(b, without)
	occupy(b, with)
	limit := func(b *testing.B, mbit int64) {
		answer, err := daemontest.Client(p.A.Socket).Do(context.Background(), connect.NewRequest(addRecoveryOnC(uint64(mbit)*1e6)))
		require.NoError(b, err)
		require.Equal(b, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	}
	measure := func(b *testing.B, pattern *pattern, w way) result {
		r := pattern.measure(b, uniqueWrites{w}, w.servers[:1], each)
		require.NoError(b, w.Flush())
		return r
	}
	limit(b, 0)
	p.A.Await(recoveryIsCurrent)
	for _, pattern := range patterns {
		if !pattern.write {
			continue
		}
		b.Run(pattern.name, func(b *testing.B) {
			var plain, shipped []result
			var there []time.Duration
			for b.Loop() {
				for range rounds {
					limit(b, number("HOLDFAST_BENCH_MBIT", 100))
					time.Sleep(node.PollInterval) // until the sender has the limit; the recovery host applies its last point meanwhile
					plain = append(plain, measure(b, &pattern, without))
					before, _ := used(b, remote)
					r := measure(b, &pattern, with)
					after, _ := used(b, remote)
					shipped, there = append(shipped, r), append(there, time.Duration(float64(after-before)/(r.rate*each.Seconds())))
					limit(b, 0)
					p.A.Await(recoveryIsCurrent)
				}
			}
			processor := func(r *result) float64 { return float64(r.processor) / float64(time.Microsecond) }
			fmt.Printf("%s\n  without %6.0f/s  primary %6.1fµs\n  with    %6.0f/s  primary %6.1fµs  recovery host %v\n", pattern.name,
				middle(plain, rate), middle(plain, processor), middle(shipped, rate), middle(shipped, processor), median(there).Round(100))
			b.ReportMetric(ratio(shipped, plain, rate), "rate-with/without")
			b.ReportMetric(ratio(shipped, plain, processor), "primary-with/without")
			b.ReportMetric(0, "ns/op")
		})
	}
}
