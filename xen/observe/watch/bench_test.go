//go:build linux

package watch_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// BenchmarkPoll measures the time from a change on host a to the answer that shows it, for a page that the witness serves. Every
// tenth VM has level ft. The daemons and the page share one process, and %cpu is what they use together.
//
//	order     an operator sets a latency target; the time includes the pool's decision
//	guest     a domain is created outside Holdfast, which no event or notice tells
//	idle      nothing is changed
//	unwatched nobody polls
func BenchmarkPoll(b *testing.B) {
	for _, vms := range []int{3, 200} {
		b.Run(fmt.Sprint("vms=", vms), func(b *testing.B) {
			pool := startPool(b, vms)
			b.Run("unwatched", func(b *testing.B) { measureLoad(b, func() { time.Sleep(time.Second) }) })
			p, changes := open(b, pool.W), uint32(0)
			b.Run("idle", func(b *testing.B) {
				p.t = b
				measureLoad(b, func() { p.poll() })
			})
			b.Run("order", func(b *testing.B) {
				measureDelay(b, p, func() func() bool {
					changes++
					ms := 1 + changes%1000
					do(b, pool.A, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: p.Status.Vms[1].Name, LatencyTargetMs: &ms}}})
					return func() bool { return p.Status.Vms[1].LatencyTargetMs == ms }
				})
			})
			b.Run("guest", func(b *testing.B) {
				measureDelay(b, p, func() func() bool {
					changes++
					name := fmt.Sprint("guest", changes)
					require.NoError(b, pool.A.Host.Start(name))
					return func() bool { return p.guest(0, name) != nil }
				})
			})
		})
	}
}

func startPool(b *testing.B, vms int) *daemontest.Pool {
	pool := daemontest.Start(b)
	hosts := []*daemontest.Member{pool.A, pool.B}
	for _, h := range hosts {
		h.Host.Change(func(m *hypervisor.Machine) { m.Memory = 2 << 30 })
	}
	for i := range vms {
		level := "ha"
		if i%10 == 0 {
			level = "ft"
		}
		hosts[i%2].Protect(fmt.Sprint("vm", i), level)
	}
	pool.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == vms && s.Redundant })
	return pool
}

// measureDelay makes each change at a random moment between two rounds. change returns whether the page shows it.
func measureDelay(b *testing.B, p *page, change func() (shown func() bool)) {
	p.t = b
	var delays []time.Duration
	var sum time.Duration
	for b.Loop() {
		time.Sleep(rand.N(500 * time.Millisecond))
		began := time.Now()
		for shown := change(); !shown(); {
			p.poll()
		}
		delays, sum = append(delays, time.Since(began)), sum+time.Since(began)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(1000*sum.Seconds()/float64(len(delays)), "mean-ms")
	b.ReportMetric(1000*slices.Max(delays).Seconds(), "max-ms")
}

func measureLoad(b *testing.B, step func()) {
	used := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	for b.Loop() {
		step()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*(used()-before).Seconds()/b.Elapsed().Seconds(), "%cpu")
}
