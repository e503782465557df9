package lab_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/qualify/probe"
)

// TestWindowsClocks: Hyper-V's reference time loses a pause, its synthetic timer stops, and level ft is refused. With the line that
// protect prints instead, TSC, HPET and RTC keep real time under load and after a failover, and the PM timer does not. The RTC is in
// another time zone. The VP assist page stays in use.
//
// The synthetic timer has a period of 15.6 ms, and stops when dirty pages are counted every 2 ms. Xen still writes to the VP assist page
// after the failover, but the guest is Linux, which never skips the end of an interrupt as that page allows. The reference TSC page is
// invalid on emulated hosts, so only its fallback to the counter runs.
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

	l := boot(`viridian = [ "defaults", "reference_tsc", "synic", "stimer" ]`)
	l.showLostPause(pause)
	l.showStoppedTimer()
	refusal, err := p.try("a", "holdfast protect db ft")
	require.Error(t, err)
	instead := regexp.MustCompile(`viridian = \[.*\]`).FindString(refusal)
	require.NotEmpty(t, instead, refusal)

	l = boot(instead)
	require.NotContains(t, l.clocks().Hardware, probe.ReferenceCounter)
	l.checkVPAssist("without protection")
	primary := p.protect()
	l.start(1)
	first := l.clocks()
	before := l.ask("pm-timer")
	time.Sleep(pause)
	after := l.ask("pm-timer")
	drift := (after.since(before, probe.PMTimer) - after.since(before, probe.TSC)).Abs() // it may have wrapped
	t.Logf("at level ft the PM timer was off by %v after %v", drift, after.since(before, probe.TSC))
	assert.Greater(t, drift, pause/100, "docs/limits.md says that the PM timer is wrong")
	l.checkVPAssist("at level ft")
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
	l.checkVPAssist("after the failover")

	time.Sleep(window / 2)
	l.compareClocks("after the failover", after, l.clocks(), 0)
	l.finish()
}

// since returns how far a clock has advanced since an earlier reading.
func (r reading) since(earlier reading, clock string) time.Duration {
	return r.Hardware[clock] - earlier.Hardware[clock]
}

// showLostPause pauses the guest once.
func (l *probeLoad) showLostPause(pause time.Duration) {
	before := l.ask("reference-time")
	l.must("a", fmt.Sprintf("xl pause db; sleep %.0f; xl unpause db", pause.Seconds()))
	after := l.ask("reference-time")
	assert.Empty(l, after.Failures)
	page := probe.TSCPage
	if _, valid := after.Hardware[page]; !valid {
		page = probe.InvalidTSCPage
	}
	for _, clock := range []string{probe.ReferenceCounter, page} {
		lost := after.since(before, probe.TSC) - after.since(before, clock)
		l.Logf("in a pause of %v, %v were lost by the %s", pause, lost, clock)
		assert.Positive(l, after.since(before, clock), clock)
		assert.Greater(l, lost, pause*9/10, clock)
	}
}

// showStoppedTimer counts the guest's dirty pages as level ft does. Each count postpones the timer by a period, so it stays silent
// long after the last one, when nothing keeps the guest from polling it.
func (l *probeLoad) showStoppedTimer() {
	const window = 2 * time.Second
	program := filepath.Join(l.TempDir(), "countdirty")
	compile := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, "./testdata/countdirty")
	compile.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := compile.CombinedOutput()
	require.NoError(l, err, string(out))
	code, err := os.ReadFile(program)
	require.NoError(l, err)
	l.put("a", "/tmp/countdirty", string(code))
	domain := l.must("a", "chmod +x /tmp/countdirty; xl domid db")

	ticking := func(when string, wait func()) time.Duration {
		before := l.ask("reference-time")
		wait()
		after := l.ask("reference-time")
		assert.Empty(l, after.Failures)
		ticked := after.since(before, probe.SyntheticTimer)
		l.Logf("%s the synthetic timer advanced by %v while the guest ran for %v", when, ticked, after.since(before, probe.ReferenceCounter))
		return ticked
	}
	idle := func() { time.Sleep(window) }
	assert.Greater(l, ticking("before the counts", idle), window/2)
	ticking("during the counts", func() {
		out, err := l.try("a", "/tmp/countdirty "+domain)
		assert.NoError(l, err)
		l.Log(out)
	})
	assert.Zero(l, ticking("after the counts", idle))
}

func (l *probeLoad) checkVPAssist(when string) {
	r := l.ask("vp-assist")
	if assert.Contains(l, r.Hardware, probe.VPAssist, "%s Xen does not write to the VP assist page: %v", when, r.Failures) {
		l.Logf("%s Xen wrote to the VP assist page within %v", when, r.Hardware[probe.VPAssist])
	}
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
