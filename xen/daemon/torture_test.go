package daemon_test

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestTorture ends daemons and whole hosts at random moments, again and again, while a client counts. The guest never forgets a count
// that it told, and becomes redundant again each time. HOLDFAST_ROUNDS says how often; HOLDFAST_SEED repeats the choices of a run.
func TestTorture(t *testing.T) { daemontest.Virtual(t, testTorture) }

func testTorture(t *testing.T) {
	rounds, seed := number("HOLDFAST_ROUNDS", 4), number("HOLDFAST_SEED", rand.Int64())
	t.Logf("HOLDFAST_SEED=%d", seed)
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.W.Await(redundant)

	ctx, stop := context.WithCancel(context.Background())
	counts, ended := make(chan uint64, 1), make(chan struct{})
	go func() {
		defer close(ended)
		var last uint64
		for ctx.Err() == nil {
			count, err := p.Network.Count(ctx, "db")
			if err != nil {
				return
			}
			if count <= last {
				t.Errorf("the guest told %d after %d", count, last)
			}
			last = count
			select {
			case <-counts:
			default:
			}
			counts <- count
		}
	}()
	for round := range rounds {
		member := []*daemontest.Member{p.A, p.B, p.W}[random.IntN(3)]
		power := random.IntN(2) == 0
		time.Sleep(time.Duration(random.IntN(700)) * time.Millisecond) // the moment is what the test is about
		if power {
			member.PowerOff()
		} else {
			member.Stop()
		}
		time.Sleep(time.Duration(random.IntN(5000)) * time.Millisecond)
		if power {
			member.PowerOn()
		} else {
			member.Start()
		}
		// Who was away knows first that it has nothing any more; the others may not even have missed it.
		for _, m := range []*daemontest.Member{member, p.A, p.B, p.W} {
			m.Await(redundant)
		}
		before := <-counts
		require.Eventually(t, func() bool { return <-counts > before }, time.Minute, time.Millisecond, "round %d: nobody is served any more", round)
	}
	stop()
	<-ended
}

func number(name string, otherwise int64) int64 {
	if n, err := strconv.ParseInt(os.Getenv(name), 10, 64); err == nil {
		return n
	}
	return otherwise
}
