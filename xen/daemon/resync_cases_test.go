package daemon_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// runAtBothLevels runs a test in virtual time, once at level ha and once at level ft.
func runAtBothLevels(t *testing.T, test func(t *testing.T, level string)) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) { test(t, level) })
	}
}

// fill writes and flushes size bytes of one value.
func (v *resyncedVM) fill(at, size int, value byte) {
	v.Helper()
	data := bytes.Repeat([]byte{value}, size)
	copy(v.written[at:], data)
	require.NoError(v, v.client.Write(int64(at), data))
	require.NoError(v, v.client.Flush())
}

// discard discards and flushes size bytes.
func (v *resyncedVM) discard(at, size int) {
	v.Helper()
	clear(v.written[at : at+size])
	require.NoError(v, v.client.Trim(int64(at), size))
	require.NoError(v, v.client.Flush())
}

// growTo enlarges the guest's image, and has the pool use all of it.
func (v *resyncedVM) growTo(size int) {
	v.Helper()
	require.NoError(v, os.Truncate(v.p.A.Image("db"), int64(size)))
	require.Contains(v, v.p.A.Grow("db", "", 0), "db now has the larger size")
	v.p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].Disks[0].Bytes == uint64(size) })
	v.written = append(v.written, make([]byte, size-len(v.written))...)
}

// shutDownSecondary takes b away as for a planned reboot. That trims its marks, so the next resync can copy single blocks.
func (v *resyncedVM) shutDownSecondary() {
	b := &v1.AboutMember{Member: "b"}
	submit(v.T, v.p.B, &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: b}, UntilBoot: true})
	submit(v.T, v.p.B, &v1.DoRequest{Order: &v1.DoRequest_DropTwins{DropTwins: b}})
	v.p.B.PowerOff()
	v.p.B.Boot = "second"
	v.extents.Store(0)
	v.blocks.Store(0)
}

// requireSurvivesFailover checks both files, and then reads the disk on b, which also verifies the checksums there.
func (v *resyncedVM) requireSurvivesFailover() {
	v.Helper()
	time.Sleep(5 * time.Second) // the status may not show the change yet
	v.p.A.Await(oneRedundantVM)
	time.Sleep(3 * time.Second) // at level ft, a checkpoint brings the last writes to b
	require.True(v, equals(v.T, v.p.A.Image("db"), v.written))
	requireStored(v.T, filepath.Join(v.p.B.Copies("db"), "data"), 0, v.written)

	v.p.A.PowerOff()
	v.p.B.Await(runsAloneOnB)
	read := make([]byte, len(v.written))
	require.NoError(v, dialDisk(v.T, v.p.B).Read(0, read))
	require.True(v, bytes.Equal(v.written, read))
}

// TestResyncOfAPartialLastBlock: the disk ends three sectors into a block, and only its last sector was missed.
func TestResyncOfAPartialLastBlock(t *testing.T) {
	runAtBothLevels(t, func(t *testing.T, level string) {
		const size = (resyncExtents+1)*resyncExtent + resyncBlock + 3*512
		v := newResyncedVM(t, level)
		v.growTo(size)
		v.fill(size-2*resyncBlock, 2*resyncBlock, 7)
		time.Sleep(5 * time.Second)
		v.p.A.Await(oneRedundantVM)

		v.shutDownSecondary()
		v.fill(size-512, 512, 8)
		v.p.B.PowerOn()
		v.requireResynced(0, 1)
		v.requireSurvivesFailover()
	})
}

// TestResyncAfterGrowingMeanwhile: blocks that were missed before the disk grew are copied, and so are those around its former ends.
func TestResyncAfterGrowingMeanwhile(t *testing.T) {
	runAtBothLevels(t, func(t *testing.T, level string) {
		v := newResyncedVM(t, level)
		v.shutDownSecondary()
		v.writeTo(1, 6)
		for i, more := range []int{resyncExtent/2 + 512, 2 * resyncExtent} {
			end := len(v.written)
			v.growTo(end + more)
			v.fill(end-512, 1024, byte(7+i))
			v.fill(end+more-1024, 1024, byte(17+i))
		}
		v.writeTo(2, 6)
		v.p.B.PowerOn()
		v.requireSurvivesFailover()
	})
}

// TestDiscardsAroundAnInterruptedResync: unaligned discards arrive before a block resync, during it, and after a power cut has ended it.
func TestDiscardsAroundAnInterruptedResync(t *testing.T) {
	runAtBothLevels(t, func(t *testing.T, level string) {
		v := newResyncedVM(t, level)
		restartWith(v.p.A, func() { v.p.A.ResyncWindow = resyncExtent / 2 / 512 }) // so the extents are copied one by one
		v.client = dialDisk(t, v.p.A)
		v.fill(0, len(v.written), 7)
		time.Sleep(3 * time.Second)
		v.shutDownSecondary()
		for x := range resyncExtents {
			v.fill(x*resyncExtent+resyncExtent/4, resyncExtent/2, 8)
			v.discard(x*resyncExtent+512, 3*resyncBlock)
		}
		v.p.LimitLinks(512)
		v.p.B.PowerOn()
		require.Eventually(t, func() bool { return v.blocks.Load() > resyncExtent/resyncBlock }, time.Minute, 10*time.Millisecond)

		// Each discard crosses a border, so some touch an extent that is being copied. They go backwards, or they would trail the resync to its end.
		for x := resyncExtents - 1; x > 0; x-- {
			v.discard(x*resyncExtent-resyncBlock-512, resyncBlock+1024)
		}
		require.False(t, v.p.A.Status().Redundant, "the resync was not interrupted")
		v.p.B.PowerOff()
		v.discard(resyncExtent/2+512, 2*resyncExtent)
		v.p.B.PowerOn()
		v.requireSurvivesFailover()
	})
}
