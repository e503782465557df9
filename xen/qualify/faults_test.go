package qualify

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

var seeds = flag.Uint64("seeds", 3, "the runs of TestFaultsDuringARun")

// A member loses its daemon or its power at a random moment, and the operator gives up at about that time. The campaigns on daemons
// make only the command's requests, because their guests have no TCP.
func TestFaultsDuringARun(t *testing.T) {
	for seed := range *seeds {
		daemontest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) {
			w, random := newWorld(t), rand.New(rand.NewPCG(seed, 0))
			upTo := func(limit time.Duration) time.Duration { // short times are likelier, because creation and deletion are quick
				return time.Duration(random.Int64N(int64(limit) >> (2 * random.IntN(5))))
			}
			w.B.ProtectDisk("db", "ha", 1<<20)
			w.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").GetState() == v1.VM_REDUNDANT })
			require.NoError(t, w.config.Complete(t.Context()))
			at, victim := upTo(25*time.Second), []*daemontest.Member{w.A, w.A, w.B, w.B, w.W}[random.IntN(5)]
			ctx, cancel := context.WithTimeout(t.Context(), at+upTo(2*time.Second)-upTo(2*time.Second))
			defer cancel()
			var command sync.WaitGroup
			command.Go(func() { _, _ = Run(ctx, &w.config, named("pvh-ha-move", "hvm-ft-move-transparent"), &reports.Run{}) })

			time.Sleep(at)
			fail, repair := victim.Stop, victim.Start
			if victim != w.W && random.IntN(2) == 0 {
				fail, repair = victim.PowerOff, victim.PowerOn
			}
			fail()
			time.Sleep(upTo(90 * time.Second))
			repair()
			command.Wait()

			for end := time.Now().Add(5 * time.Minute); len(w.leftovers()) > 0 && time.Now().Before(end); {
				time.Sleep(5 * time.Second)
			}
			require.Empty(t, w.leftovers())
			w.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && vmOf(s, "db").GetState() == v1.VM_REDUNDANT })
		})
	}
}
