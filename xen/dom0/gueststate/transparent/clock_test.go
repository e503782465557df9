package transparent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// clocks returns all that a guest can read of the time since its boot.
func (g *guest) clocks() (readings []uint64) {
	for cpu := range g.cpus {
		readings = append(readings, g.schedClock(cpu))
		for _, base := range g.readBases() {
			ns, _ := g.monotonic(cpu, base)
			readings = append(readings, ns)
		}
	}
	return readings
}

func TestClocksContinueOnAnyHost(t *testing.T) {
	const year = 365 * 24 * 3600e9
	uptime := rapid.OneOf(rapid.Uint64Range(0, 10e9), rapid.Uint64Range(0, 10*year)) // the former are below the longest gap
	setRunstates := func(t *rapid.T, x *domain) {
		for cpu := range x.runstate {
			copy(x.runstate[cpu][2:], rapid.SliceOfN(rapid.Uint64Range(0, year), runstates, runstates).Draw(t, "runstate"))
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			o := rapid.SampledFrom(kernels).Draw(t, "kernel")
			g := boot(options{Options: o, vcpus: 2, tscClock: rapid.Bool().Draw(t, "TSC"), devices: []string{}})
			setRunstates(t, g.xen)
			for range 2 {
				g.xen.pass(rapid.Uint64Range(20e9, year).Draw(t, "time on this host"))
				g.schedule()
				g.tick()
				g.xen.pass(rapid.Uint64Range(0, 4e9).Draw(t, "since the tick"))
				before, steal := g.clocks(), [][runstates]uint64{g.runstateTimes(0), g.runstateTimes(1)}
				cycleLast := g.get(g.readBases()[0] + readBaseCycleLast)

				s := protect(t, g).replicate(t)
				s.now = uptime.Draw(t, "uptime")
				setRunstates(t, s.domain)
				require.NoError(t, s.target.Check(s.machine))
				wait := time.Duration(rapid.Int64Range(0, 30_000).Draw(t, "ms until the failover")) * time.Millisecond
				arrived := time.Now()
				time.Sleep(wait)
				s.resume(t, g)
				require.Equal(t, steal, [][runstates]uint64{g.runstateTimes(0), g.runstateTimes(1)})

				g.schedule()
				gap := uint64(min(time.Since(arrived), 10*time.Second))
				for _, later := range []uint64{0, 1e6} { // they neither jump nor stand still
					g.xen.pass(later)
					for i, now := range g.clocks() {
						require.InDelta(t, gap+later, int64(now-before[i]), 1000, "clock %d", i)
					}
				}
				require.Equal(t, steal, [][runstates]uint64{g.runstateTimes(0), g.runstateTimes(1)})
				require.True(t, !g.tscClock || cycleLast == g.get(g.readBases()[0]+readBaseCycleLast), "a reading of the TSC was moved")
				newConsumers(g).drain(t)
			}
		})
	})
}

// Another vCPU's clock may have been ahead of all those that are in the context.
func TestClockContinuesFromItsHighestReading(t *testing.T) {
	g := boot(options{})
	g.put("last_value", g.xen.now+5e9)
	before := g.schedClock(0)
	protect(t, g).failover(t)
	require.GreaterOrEqual(t, g.schedClock(0), before)
}

func TestReadersOfTheClockStartAgain(t *testing.T) {
	for _, o := range kernels {
		g := boot(options{Options: o})
		g.put("tk_fast_mono", 41)
		protect(t, g).failover(t)
		for name, want := range map[string]uint64{"tk_core": 2, "tk_fast_mono": 43, "tk_fast_raw": 2, "watchdog_reset_pending": 1} {
			require.Equal(t, want, g.get(g.at[name]), "%s of %q", name, o.Release)
		}
	}
}

func TestHostTime(t *testing.T) {
	for _, c := range []struct {
		tsc        uint64
		multiplier uint32
		shift      int8
		want       uint64
	}{
		{1000 + 800, 1 << 31, 0, 5400},
		{1000 + 800, 1 << 31, -1, 5200},
		{1000 + 800, 3 << 30, 2, 7400},
		{1000 + 1<<50, 1 << 31, 0, 5000 + 1<<49}, // the product has more than 64 bits
		{999, 1 << 31, 0, 5000},                  // Xen has updated the page since the context was read
	} {
		info := append(make([]byte, 40), words(1000, 0, 5000, 0, c.multiplier, uint32(uint8(c.shift)))...)
		require.Equal(t, c.want, hostTime(info, c.tsc), "%+v", c)
	}
}
