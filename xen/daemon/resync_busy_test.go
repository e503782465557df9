package daemon_test

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// TestResyncEndsUnderOverlappingWrites: like a database with its log, the guest always has a write under way in one extent.
func TestResyncEndsUnderOverlappingWrites(t *testing.T) {
	resyncUnderWrites(t, 0, 8*resyncBlock, 16*resyncBlock, 24*resyncBlock)
}

// TestResyncEndsUnderWritesAcrossExtents: such a write makes one extent dirty again unless the other has been copied too.
func TestResyncEndsUnderWritesAcrossExtents(t *testing.T) {
	resyncUnderWrites(t, resyncExtent-resyncBlock)
}

// resyncUnderWrites has a secondary return while the guest rewrites two blocks at each offset without a pause.
func resyncUnderWrites(t *testing.T, offsets ...int64) {
	runAtBothLevels(t, func(t *testing.T, level string) {
		const latency = 20 * time.Millisecond
		p := daemontest.Start(t)
		slow := interceptedImages{device.System, func(int64) { time.Sleep(latency) }}
		restartWith(p.A, func() { p.A.Hooks.ExtentBytes, p.A.Devices = resyncExtent, slow })
		restartWith(p.B, func() { p.B.Devices = slow })
		p.A.ProtectDisk("db", level, resyncExtents*resyncExtent)
		p.A.Await(oneRedundantVM)
		client := dialDisk(t, p.A)
		p.B.PowerOff()
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })

		var stopped atomic.Bool
		var writes atomic.Int64
		var group sync.WaitGroup
		defer group.Wait()
		defer stopped.Store(true)
		for _, offset := range offsets {
			group.Go(func() {
				data := bytes.Repeat([]byte{7}, 2*resyncBlock)
				for !stopped.Load() && client.Write(offset, data) == nil {
					writes.Add(1)
				}
			})
			time.Sleep(latency / time.Duration(len(offsets)))
		}
		p.B.PowerOn()
		before := writes.Load()
		p.A.Await(oneRedundantVM)
		require.Greater(t, writes.Load(), before)
	})
}
