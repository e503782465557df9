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
	"holdfast/xen/daemon/daemontest"
)

// uniqueWrites makes each write differ from the others, or the recovery copy would have most extents already.
type uniqueWrites struct{ target }

func (u uniqueWrites) Write(at int64, data []byte) error {
	binary.LittleEndian.PutUint64(data, rand.Uint64())
	return u.target.Write(at, data)
}

// BenchmarkRecoveryCopy compares a guest's writes with and without a recovery copy, side by side. Its link has HOLDFAST_BENCH_MBIT, by
// default 100. The recovery host shares this machine's processors and disk, which a real one does not. The copy catches up between
// the rounds, so each begins with empty buffers and its work never slows the other guest down.
func BenchmarkRecoveryCopy(b *testing.B) {
	const rounds = 9
	each := time.Duration(number("HOLDFAST_BENCH_MS", 500)) * time.Millisecond
	p := daemontest.StartServers(b)
	p.JoinRemote("c")
	without, with := guestDisk(b, "without", "ha", 0, 0), protected(b, p, "with", "ha")
	occupy(b, without)
	occupy(b, with)
	add := addRecoveryOnC(uint64(number("HOLDFAST_BENCH_MBIT", 100)) * 1e6)
	answer, err := daemontest.Client(p.A.Socket).Do(context.Background(), connect.NewRequest(add))
	require.NoError(b, err)
	require.Equal(b, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	p.A.Await(recoveryIsCurrent)
	for _, pattern := range patterns {
		if !pattern.write {
			continue
		}
		b.Run(pattern.name, func(b *testing.B) {
			for b.Loop() {
				var found [2][]result
				for range rounds {
					for i, w := range []way{without, with} {
						found[i] = append(found[i], pattern.measure(b, uniqueWrites{w}, w.servers, each))
						require.NoError(b, w.Flush())
					}
					p.A.Await(recoveryIsCurrent)
				}
				fmt.Printf("%s: %.0f/s without, %.0f/s with\n", pattern.name, middle(found[0], rate), middle(found[1], rate))
				b.ReportMetric(middle(found[1], rate)/middle(found[0], rate), "with/without")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
