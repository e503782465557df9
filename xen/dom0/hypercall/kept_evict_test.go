package hypercall

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor/state"
)

const gibPages = 1 << 30 / state.PageBytes

// counted is a cache whose mappings are address space without memory.
type counted struct {
	*Kept
	clock   time.Time
	pages   int  // mapped so far
	missing bool // the domain has lost all of its memory
}

func newCounted(t testing.TB, most int) *counted {
	c := &counted{}
	c.Kept = &Kept{most: most, now: func() time.Time { return c.clock }, get: func(frames []state.Frame) (*Mapping, error) {
		c.pages += len(frames)
		memory, err := unix.Mmap(-1, 0, len(frames)*state.PageBytes, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
		return &Mapping{memory: memory, missing: slices.Repeat([]bool{c.missing}, len(frames))}, err
	}}
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// checkpoint asks for the frames in parts of that size, and returns how many pages Map had to map.
func (c *counted) checkpoint(t testing.TB, frames []state.Frame, part int) (mapped int) {
	for some := range slices.Chunk(frames, part) {
		c.clock = c.clock.Add(time.Microsecond)
		before := c.pages
		require.NoError(t, c.Map(some, 0))
		mapped += c.pages - before
		require.NoError(t, c.Tidy())
	}
	return mapped
}

func run(first, n int) []state.Frame {
	frames := make([]state.Frame, n)
	for i := range frames {
		frames[i] = state.Frame(first + i)
	}
	return frames
}

// draw returns n of the frames. It shuffles them.
func draw(random *rand.Rand, frames []state.Frame, n int) []state.Frame {
	for i := range n {
		j := i + random.IntN(len(frames)-i)
		frames[i], frames[j] = frames[j], frames[i]
	}
	return frames[:n]
}

func TestKeptMapsAWorkingSetOnce(t *testing.T) {
	for _, test := range []struct{ dirty, of, checkpoints, most int }{
		{5000, gibPages, 160, mostKeptPV},
		{50000, gibPages, 16, mostKeptPV},
		{33000, 33000, 3, 64 << 10},
	} {
		for side, part := range map[string]int{"source": test.dirty, "twin": state.PartPages} {
			t.Run(fmt.Sprintf("%d of %d, %s", test.dirty, test.of, side), func(t *testing.T) {
				c, random, set := newCounted(t, test.most), rand.New(rand.NewPCG(1, 2)), run(0, test.of)
				mapped := 0
				for range test.checkpoints {
					mapped += c.checkpoint(t, draw(random, set, test.dirty), part)
					require.LessOrEqual(t, len(c.maps), mostMaps)
				}
				mapped += c.checkpoint(t, set, part)
				require.Equal(t, test.of, mapped, "no page is missed twice")
				require.Less(t, c.pages, 2*test.of, "merging maps less than the set itself")

				before := c.pages
				c.checkpoint(t, draw(random, set, test.dirty), part)
				require.Equal(t, before, c.pages, "the steady state maps nothing")
			})
		}
	}
}

func TestKeptAllocatesNothingInTheSteadyState(t *testing.T) {
	c, frames := newCounted(t, mostKeptPV), run(0, 5000)
	c.checkpoint(t, frames, len(frames))
	require.Zero(t, testing.AllocsPerRun(10, func() {
		if c.Map(frames, 0) != nil || c.Nth(4999) == nil || c.Tidy() != nil {
			t.Fail()
		}
	}))
}

func TestKeptFindsEveryPlaceOfFullMappings(t *testing.T) {
	c, frames := newCounted(t, mostKeptPV), run(leafFrames-1, 2*Batch+1)
	c.checkpoint(t, frames, len(frames))
	require.NoError(t, c.Map(frames, 0))
	for i := range frames {
		require.Equal(t, address(c.maps[i/Batch].Page(i%Batch)), address(c.Nth(i)))
	}
}

func TestKeptResistsScans(t *testing.T) {
	for _, part := range []int{state.PartPages, 16 * Batch} {
		c, hot := newCounted(t, 8*Batch), run(0, 2*Batch)
		c.checkpoint(t, hot, part)
		c.checkpoint(t, hot, part)
		scan := run(gibPages, 12*Batch)
		c.checkpoint(t, scan, part)
		require.Zero(t, c.checkpoint(t, hot, part))
		require.LessOrEqual(t, c.checkpoint(t, scan, part), 7*Batch, "half of the scan fits")
	}
}

func TestKeptFollowsAWorkingSetThatMoves(t *testing.T) {
	c, old, current := newCounted(t, 4*Batch), run(0, 4*Batch), run(gibPages, 3*Batch)
	c.checkpoint(t, old, Batch)
	c.checkpoint(t, old, Batch)
	current = append(current, old[0], old[Batch], old[2*Batch], old[3*Batch]) // one busy page must not keep a whole mapping
	for range 15 {
		c.clock = c.clock.Add(renewAfter / 5)
		c.checkpoint(t, current, Batch)
	}
	require.Zero(t, c.checkpoint(t, current, Batch))
	require.Equal(t, len(current), c.mapped)
}

func TestKeptSharesTheLimitOfTheProcess(t *testing.T) {
	const domains = 200
	defer crowd(processMaps / domains)()
	c := newCounted(t, mostKeptPV)
	require.Equal(t, 2000, c.checkpoint(t, run(0, 2000), 1))
	require.LessOrEqual(t, len(c.maps)*domains, processMaps)
	require.Zero(t, c.checkpoint(t, run(0, 2000), 1), "small mappings are merged, not evicted")
}

func TestKeptRetriesAPageThatWasGoneAtItsRenewal(t *testing.T) {
	c, frames := newCounted(t, Batch), run(0, 1)
	c.checkpoint(t, frames, 1)
	c.checkpoint(t, frames, 1)
	c.clock, c.missing = c.clock.Add(renewAfter), true
	require.NoError(t, c.Tidy())
	c.missing = false
	require.NoError(t, c.Map(frames, 0))
	require.True(t, c.Nth(0) != nil)
}

// BenchmarkKept measures what the cache adds to a pause when all pages of a working set of 1 GiB are mapped.
func BenchmarkKept(b *testing.B) {
	for _, dirty := range []int{500, 5000, 50000} {
		b.Run(fmt.Sprint(dirty), func(b *testing.B) {
			c, random, set := newCounted(b, mostKeptPV), rand.New(rand.NewPCG(1, 2)), run(0, gibPages)
			c.checkpoint(b, draw(random, set, gibPages), gibPages)
			lists := make([][]state.Frame, 16)
			for i := range lists {
				lists[i] = slices.Sorted(slices.Values(draw(random, set, dirty))) // as the dirty log gives them
			}
			next, began := 0, cpuTime(b)
			for b.Loop() {
				if err := c.Map(lists[next], 0); err != nil {
					b.Fatal(err)
				}
				next = (next + 1) % len(lists)
			}
			b.ReportMetric(float64(cpuTime(b)-began)/float64(b.N*dirty), "cpu-ns/page")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage unix.Rusage
	require.NoError(b, unix.Getrusage(unix.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func TestScatteredPagesDoNotInflateTheIndex(t *testing.T) {
	c := newCounted(t, mostKeptPV)
	frames := make([]state.Frame, mostLeaves+2*Batch)
	for i := range frames {
		frames[i] = state.Frame(i) * leafFrames
	}
	require.NoError(t, c.Map(frames, 0))
	require.NoError(t, c.Tidy())
	require.Len(t, c.index.leaves, mostLeaves)
}
