package capture

import (
	"encoding/binary"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/fakexen"
)

const largePages = 256 << 30 / state.PageBytes

// verified is the inspector of a guest that can always be stopped transparently.
type verified struct{ inspector }

func (verified) Ready() error                                       { return nil }
func (verified) Inspect([]byte) error                               { return nil }
func (verified) Snapshot() error                                    { return nil }
func (verified) Frames(frames []state.Frame) ([]state.Frame, error) { return frames, nil }
func (verified) Patch(func(state.Frame, []byte))                    {}
func (verified) UsedStore() bool                                    { return false }
func (verified) Encode() []byte                                     { return nil }

// captured is a guest of a fake Xen.
type captured struct {
	*Guest
	t      testing.TB
	fake   *fakexen.Guest
	pages  state.Pages // of the last checkpoint
	cleans bool        // the next checkpoints clean the log
}

func openFake(t testing.TB, version fakexen.Version, pages state.Frame) *captured {
	fake := fakexen.Start(t, version, pages)
	g, err := Open(fake.Store(), fakexen.Domain)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, g.Close()) })
	g.unnoticed.source = verified{g.unnoticed.source}
	g.AllowTransparent(true)
	c := &captured{Guest: g, t: t, fake: fake}
	g.KeepLog(func(_ int, may bool) bool { return may && !c.cleans })
	c.checkpoint()
	return c
}

// checkpoint takes one, and returns its pause and what Xen did in it.
func (c *captured) checkpoint() (time.Duration, fakexen.Work) {
	c.pages.Reset()
	require.NoError(c.t, c.Stop(c.t.Context()))
	c.fake.Work()
	began := time.Now()
	_, err := c.Take(&c.pages)
	pause, work := time.Since(began), c.fake.Work()
	require.NoError(c.t, err)
	require.NoError(c.t, c.Resume())
	return pause, work
}

// A backend writes at any moment, also while Xen reads the log.
func TestCheckpointsHaveEveryWrittenPage(t *testing.T) {
	const pages = 9000 // more than one block of the bitmap
	c := openFake(t, fakexen.Xen417, pages)
	guest, twin, serial := map[state.Frame]uint64{}, map[state.Frame]uint64{}, uint64(0)
	frame := rapid.SampledFrom([]state.Frame{0, 1, 63, 64, 8191, 8192, pages - 1})
	rapid.Check(t, func(t *rapid.T) {
		write := func() {
			for _, f := range rapid.SliceOfN(frame, 0, 1).Draw(t, "written") {
				serial++
				guest[f] = serial
				c.fake.Write(f, serial)
			}
		}
		for range 8 {
			write()
			c.MarkDirty(rapid.SliceOfN(frame, 0, 3).Draw(t, "marked"))
			c.cleans = rapid.IntRange(0, 3).Draw(t, "cleans") == 0
			atPause, marked := maps.Clone(guest), slices.Clone(c.marked)
			c.fake.Preempted = write
			c.checkpoint()
			require.IsIncreasing(t, c.pages.Frames)
			require.Subset(t, c.pages.Frames, marked)
			for i, f := range c.pages.Frames {
				twin[f] = binary.LittleEndian.Uint64(c.pages.Page(i))
			}
			for f, written := range atPause {
				require.GreaterOrEqual(t, twin[f], written, "frame %d", f)
			}
		}
	})
}

func TestLogIsCopiedAtMostOncePerCheckpoint(t *testing.T) {
	c := openFake(t, fakexen.Xen417, 100)
	c.checkpoint()
	reads := func() int {
		_, work := c.checkpoint()
		return work.LogReads
	}
	c.fake.Write(5, 1)
	require.Equal(t, 1, reads())
	c.fake.Write(5, 2)
	require.Zero(t, reads(), "the log has no new mark")
	require.Equal(t, []state.Frame{5}, c.pages.Frames)
	c.cleans = true
	require.Equal(t, 1, reads(), "for a cleaning")
}

func TestFrameThatALargeGuestGaveUpIsFoundWhileItRuns(t *testing.T) {
	const pages, given = 5 << 30 / state.PageBytes, 4321
	for version, holes := range map[fakexen.Version]int{fakexen.Xen417: 256 << 20 / state.PageBytes, fakexen.Xen419: 0} {
		c := openFake(t, version, pages)
		c.fake.GiveUp(given)
		for range 2 {
			_, work := c.checkpoint()
			require.LessOrEqual(t, work.Lookups, holes+2)
			require.NoError(t, c.housekeeper.stop())
			require.NoError(t, c.physmap.Search(nil)) // as in an epoch that is long enough
		}
		require.Equal(t, []state.Range{{First: given, End: given + 1}}, c.pages.Absent)
	}
}

func medianMilliseconds(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)/2].Seconds() * 1000
}

// BenchmarkLargeIdle takes checkpoints of a 256 GiB guest that writes to 200 pages all over its memory. xen-ms is the part of the pause in
// which the hypervisor copies and clears its log.
func BenchmarkLargeIdle(b *testing.B) {
	c := openFake(b, fakexen.Xen417, largePages)
	touch := func(i int) {
		f := largePages - state.Frame(i)*250_000
		c.fake.Touch(state.Range{First: f, End: f + 1})
	}
	for _, row := range []struct {
		name string
		run  func(epoch int)
	}{
		{"same-pages", func(int) {}},
		{"one-new-page", func(epoch int) { touch(200 + epoch%50) }},
		{"log-cleaned", func(int) { c.cleans = true }},
	} {
		b.Run(row.name, func(b *testing.B) {
			var pauses, inXen []time.Duration
			for epoch := range 200 * b.N {
				for i := range 200 {
					touch(i)
				}
				row.run(epoch)
				pause, work := c.checkpoint()
				pauses, inXen = append(pauses, pause), append(inXen, work.LogTime)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(medianMilliseconds(pauses), "pause-ms")
			b.ReportMetric(medianMilliseconds(inXen), "xen-ms")
		})
	}
}

// BenchmarkLargeGivesUpAFrame reports the longest pause until a checkpoint has the hole. Xen takes longer for a lookup than its fake.
func BenchmarkLargeGivesUpAFrame(b *testing.B) {
	for name, version := range map[string]fakexen.Version{"xen-4.17": fakexen.Xen417, "xen-4.19": fakexen.Xen419} {
		b.Run(name, func(b *testing.B) {
			c := openFake(b, version, largePages)
			var longest time.Duration
			var lookups int
			for i := range state.Frame(b.N) {
				c.fake.GiveUp(largePages/8 + i)
				for c.pages.Reset(); len(c.pages.Absent) == 0; time.Sleep(20 * time.Millisecond) {
					pause, work := c.checkpoint()
					longest, lookups = max(longest, pause), max(lookups, work.Lookups)
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(longest.Seconds()*1000, "pause-ms")
			b.ReportMetric(float64(lookups), "lookups")
		})
	}
}
