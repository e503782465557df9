package daemon_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon/daemontest"
)

// TestMemoryAndDiskAreOfOneInstant: a guest that keeps its memory when its host is lost finds on its disk what it knows to be there (R6). Nothing that it
// has told anybody is lost.
func TestMemoryAndDiskAreOfOneInstant(t *testing.T) {
	daemontest.Virtual(t, testMemoryAndDiskAreOfOneInstant)
}

func testMemoryAndDiskAreOfOneInstant(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Host.GiveDisks(p.A.Disk)
	p.B.Host.GiveDisks(p.B.Disk)
	p.A.ProtectDisk("db", "ft", 8<<20)
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.W.Await(redundant)
	ctx, end := context.WithCancel(context.Background())
	var told atomic.Uint64
	var load sync.WaitGroup
	load.Go(func() {
		for {
			count, err := p.Network.Count(ctx, "db")
			if err != nil {
				return
			}
			assert.Greater(t, count, told.Swap(count), "it had told of more")
		}
	})
	for _, m := range []*daemontest.Member{p.A, p.B, p.A} {
		before := told.Load()
		require.Eventually(t, func() bool { return told.Load() > before+20 }, time.Minute, time.Millisecond)
		m.PowerOff()
		before = told.Load()
		require.Eventually(t, func() bool { return told.Load() > before+5 }, time.Minute, time.Millisecond)
		m.PowerOn()
		p.W.Await(redundant)
	}
	end()
	load.Wait()
	require.Empty(t, p.Network.Complaints())
}
