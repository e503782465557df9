package lab_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/internal/testbed/probe"
)

// TestWindowsClocks: with viridian = 1 the reference counter loses a pause, and level ft is refused. With the line that protect prints
// instead, TSC, HPET and RTC keep real time under load and after a failover, and the PM timer does not. The RTC is in another time zone.
func TestWindowsClocks(t *testing.T) {
	needLab(t)
	const zone, pause, window = 2 * time.Hour, 10 * time.Second, 100 * time.Second
	t.Setenv("HOLDFAST_LAB_TYPE", "hvm")
	t.Setenv("HOLDFAST_LAB_KERNEL_OPTIONS", "iomem=relaxed")
	p := newProbePool(t, 12)
	boot := func(viridian string) *probeLoad {
		p.put("a", p.guest.ConfigFile(), fmt.Sprintf("%s%s\nrtc_timeoffset = %.0f\n", p.guestConfig(), viridian, zone.Seconds()))
		p.must("a", "xl destroy db; xl create "+p.guest.ConfigFile())
		return p.connect()
	}

	l := boot("viridian = 1")
	before := l.clocks()
	p.must("a", fmt.Sprintf("xl pause db; sleep %.0f; xl unpause db", pause.Seconds()))
	after := l.clocks()
	advance := func(clock string) time.Duration { return after.Hardware[clock] - before.Hardware[clock] }
	lost := advance(probe.TSC) - advance(probe.ReferenceCounter)
	require.Contains(t, after.Hardware, probe.ReferenceCounter)
	require.Greater(t, lost, pause*9/10)
	t.Logf("the reference counter lost %v in a pause of %v", lost, pause)
	refusal, err := p.try("a", "holdfast protect db ft")
	require.Error(t, err)
	instead := regexp.MustCompile(`viridian = \[.*\]`).FindString(refusal)
	require.NotEmpty(t, instead, refusal)

	l = boot(instead)
	require.NotContains(t, l.clocks().Hardware, probe.ReferenceCounter)
	primary := p.protect()
	l.start(1)
	first := l.clocks()
	before = l.ask("pm-timer")
	time.Sleep(pause)
	after = l.ask("pm-timer")
	drift := (advance(probe.PMTimer) - advance(probe.TSC)).Abs() // it may have wrapped
	t.Logf("at level ft the PM timer was off by %v after %v", drift, advance(probe.TSC))
	assert.Greater(t, drift, pause/100, "docs/limits.md says that the PM timer is wrong")
	time.Sleep(window)
	p.awaitRedundant(primary)
	before = l.clocks()
	l.compareClocks("at level ft", first, before, 0)

	require.NoError(t, p.lab.Act(t.Context(), primary, "off"))
	first, after = l.clocks(), l.clocks()
	require.Equal(t, before.Boot, after.Boot, "the guest was booted")
	// The HPET continues from the last checkpoint.
	l.compareClocks("across the failover", before, after, first.answered.Sub(before.asked))
	const slack = 5 * time.Second // the hosts' clocks are set once, and the RTC has whole seconds
	assert.WithinRange(t, time.Unix(0, int64(after.Hardware[probe.RTC]-zone)), after.asked.Add(-slack), after.answered.Add(slack))

	time.Sleep(window / 2)
	l.compareClocks("after the failover", after, l.clocks(), 0)
	l.finish()
}

func (l *probeLoad) clocks() reading {
	r := l.ask("clocks")
	require.Empty(l, r.Failures)
	return r
}

// compareClocks requires that each clock has advanced by the real time between two readings, within 1 %. The HPET may have lost
// some more.
func (l *probeLoad) compareClocks(when string, from, to reading, mayLose time.Duration) {
	shortest, longest := to.asked.Sub(from.answered), to.answered.Sub(from.asked)
	for name, now := range to.Hardware {
		passed, least, most := now-from.Hardware[name], shortest*99/100, longest*101/100
		switch name {
		case probe.RTC:
			least, most = least-time.Second, most+time.Second
		case probe.HPET:
			least = max(least-mayLose, 0)
		}
		l.Logf("%s the %s advanced by %v in %v to %v", when, name, passed, shortest, longest)
		assert.True(l, least <= passed && passed <= most, "%s the %s is off", when, name)
	}
}
