//go:build browser

package browser

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/try"
)

// BenchmarkActionToScreen measures the time from a command on a host until the browser has drawn its result, in the console of
// another member. The command changes a VM's level, and the time includes the pool's decision.
func BenchmarkActionToScreen(b *testing.B) {
	for _, vms := range []int{3, try.MaxVMs} {
		b.Run(fmt.Sprint("vms=", vms), func(b *testing.B) {
			p := startPool(b, vms)
			tab := logIn(b, p)
			tab.Visit("#/vm/mail")
			var times []time.Duration
			for b.Loop() {
				level := []string{"ha", "restart"}[len(times)%2]
				began := time.Now()
				require.NoError(b, p.Member("b").Do(b.Context(), &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "mail", Level: level}}}))
				tab.See(fmt.Sprintf(`[role=radio][data-level=%s][aria-checked=true]`, level))
				evaluate[bool](tab, `new Promise(resolve => requestAnimationFrame(() => resolve(true)))`)
				times = append(times, time.Since(began))
			}
			slices.Sort(times)
			b.ReportMetric(float64(times[len(times)/2].Milliseconds()), "median-ms")
			b.ReportMetric(float64(slices.Max(times).Milliseconds()), "max-ms")
		})
	}
}
