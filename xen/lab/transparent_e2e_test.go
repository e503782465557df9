package lab_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	transparent = "transparent"
	cooperative = "cooperative"
)

// TestTransparentCheckpoints: a guest under load logs nothing during many checkpoints, and then survives power cuts at random moments.
// The package comment lists the variables that choose its kernel, its vCPUs and the number of cuts.
func TestTransparentCheckpoints(t *testing.T) {
	needLab(t)
	method := cmp.Or(os.Getenv("HOLDFAST_LAB_METHOD"), transparent)
	require.Contains(t, []string{transparent, cooperative}, method, "HOLDFAST_LAB_METHOD")
	checkpoints, cuts := envInt(t, "HOLDFAST_LAB_CHECKPOINTS", 1000), envInt(t, "HOLDFAST_LAB_CUTS", 5)
	c := newPowerCuts(t, envInt(t, "HOLDFAST_LAB_DEBIAN", 12), method)
	c.must(c.primary, "holdfast set db checkpoint-method="+method)
	c.awaitMethod()
	c.start(c.seed)
	if method == transparent && checkpoints > 0 {
		c.staysQuiet(checkpoints, c.awaitProgress)
	}
	for n := 1; n <= cuts; n++ {
		// The host that returned has the lower uptime. Only a migration, which costs a resync, leads to the higher one.
		if n%5 == 2 {
			c.migrate()
		}
		c.cut(n)
	}
	if cuts >= 3 {
		assert.Positive(t, c.toLower, "cuts that led to a host with a lower uptime")
		assert.Positive(t, c.toHigher, "cuts that led to a host with a higher uptime")
	}
	c.end()
}

// TestTransparentKeepsALateWatchdog: a watchdog that starts after a failover gets Xen's second timer, and has it after the next failover.
func TestTransparentKeepsALateWatchdog(t *testing.T) {
	needLab(t)
	c := newPowerCuts(t, envInt(t, "HOLDFAST_LAB_DEBIAN", 12), transparent)
	c.awaitMethod()
	c.start(c.seed)
	c.cut(1)
	require.Empty(t, c.ask("watchdog").Failures)
	c.cut(2)
	c.checkGuest()
	c.finish()
}

// TestTransparentAtLightLoad: a guest that only serves its clients logs nothing during many checkpoints.
func TestTransparentAtLightLoad(t *testing.T) {
	needLab(t)
	c := newPowerCuts(t, envInt(t, "HOLDFAST_LAB_DEBIAN", 12), transparent)
	c.awaitMethod()
	c.start(c.seed)
	c.rest(func() {
		c.staysQuiet(envInt(t, "HOLDFAST_LAB_CHECKPOINTS", 1000), func() reading { return c.ask("report") })
	})
	c.finish()
}

// TestTransparentFallsBack: the VMCOREINFO of Debian 11's kernel does not say where its symbols are. The guest is protected
// all the same, and its status says how and why.
func TestTransparentFallsBack(t *testing.T) {
	needLab(t)
	c := newPowerCuts(t, 11, cooperative)
	reason := c.awaitMethod().Checkpoints.Reason
	t.Logf("cooperative, because %s", reason)
	require.Regexp(t, `(?i)kernel|linux|vmcoreinfo|kallsyms|btf`, reason)
	require.Contains(t, strings.Join(strings.Fields(c.must(c.primary, "holdfast status db")), " "), "cooperative, because "+reason)
	c.start(c.seed)
	require.Zero(t, c.checkpoints(transparent))
	c.cut(1)
	c.end()
}

// TestProbeGuest boots the guest, and runs its load without protection, which shows what its kernel logs for other reasons than checkpoints.
// With HOLDFAST_LAB_KEEP, it prepares a lab for work by hand.
func TestProbeGuest(t *testing.T) {
	needLab(t)
	l := newProbePool(t, envInt(t, "HOLDFAST_LAB_DEBIAN", 12)).connect()
	l.start(1)
	time.Sleep(time.Duration(envInt(t, "HOLDFAST_LAB_SECONDS", 0)) * time.Second)
	r := l.awaitProgress()
	t.Logf("in %v the guest's kernel logged %q; its clocks: %+v", since(l.began), r.Log, r.CPUs)
	l.checkClocks(l.last, r)
	l.finish()
}

// powerCuts follows a protected guest from host to host.
type powerCuts struct {
	*probeLoad
	method  string // that checkpoints must have
	primary string
	seed    uint64
	random  *rand.Rand
	// toLower and toHigher count the cuts by the uptime of the new host.
	toLower, toHigher int
}

func newPowerCuts(t *testing.T, debian int, method string, flags ...string) *powerCuts {
	seed := uint64(envInt(t, "HOLDFAST_LAB_SEED", int(rand.Int32())))
	t.Logf("HOLDFAST_LAB_SEED=%d", seed)
	l := newProbePool(t, debian, flags...).connect()
	return &powerCuts{probeLoad: l, method: method, primary: l.protect(), seed: seed, random: rand.New(rand.NewPCG(seed, 0))}
}

func (c *powerCuts) secondary() string { return map[string]string{"a": "b", "b": "a"}[c.primary] }

// checkpoints returns how many the primary's daemon has taken with a method.
func (c *powerCuts) checkpoints(method string) int {
	return c.metric(c.primary, "holdfast_vm_checkpoints_total", `method="`+method+`"`)
}

// awaitMethod waits until the guest is redundant, with the expected method.
func (c *powerCuts) awaitMethod() (vm probeVM) {
	c.Helper()
	c.await("checkpoints are "+c.method, func() bool {
		vm = c.awaitRedundant(c.primary)
		if vm.Checkpoints.Method != c.method {
			c.Logf("checkpoints: %+v", vm.Checkpoints)
		}
		return vm.Checkpoints.Method == c.method
	})
	return vm
}

// staysQuiet requires n transparent checkpoints in a row, during which the guest's kernel logs nothing.
func (c *powerCuts) staysQuiet(n int, report func() reading) {
	began, first, fallbacks := time.Now(), c.checkpoints(transparent), c.checkpoints(cooperative)
	taken := 0
	for taken < n {
		time.Sleep(5 * time.Second)
		before := taken
		c.await("another checkpoint is transparent", func() bool {
			taken = c.checkpoints(transparent) - first
			return taken > before
		})
	}
	fallbacks = c.checkpoints(cooperative) - fallbacks
	r := report()
	c.Logf("%d transparent and %d cooperative checkpoints in %v; %d new kernel log lines", taken, fallbacks, since(began), len(r.Log))
	assert.Zero(c, fallbacks, "cooperative checkpoints")
	assert.Empty(c, r.Log, "new kernel log lines")
	c.checkClocks(c.last, r)
	c.last = r
}

func (c *powerCuts) migrate() {
	began := time.Now()
	c.must(c.primary, "holdfast migrate db --when-ready")
	c.primary = c.secondary()
	c.checkGuest()
	c.rest(func() { c.awaitMethod() })
	c.Logf("migrated to %s, and redundant after %v", c.primary, since(began))
}

// cut cuts the primary's power at a random moment, checks the guest, and brings the host back.
func (c *powerCuts) cut(n int) {
	from, to := c.primary, c.secondary()
	oldUptime, newUptime := c.uptime(from), c.uptime(to)
	if newUptime < oldUptime {
		c.toLower++
	} else {
		c.toHigher++
	}
	fallbacks := c.checkpoints(cooperative)
	c.checkGuest()
	time.Sleep(time.Duration(c.random.Int64N(int64(2 * time.Second))))
	began, before := time.Now(), c.last
	require.NoError(c, c.lab.Act(c.Context(), from, "off"))
	c.primary = to
	first := c.ask("report")
	c.checkClocks(before, first)
	on := make(chan error, 1)
	go func() { on <- c.lab.Act(c.Context(), from, "on") }()
	c.checkGuest()
	c.checkClocks(first, c.last)
	checked := since(began)
	c.rest(func() {
		require.NoError(c, <-on)
		c.awaitMethod()
	})
	c.Logf("cut %d: %s (up %v, %d cooperative checkpoints) to %s (up %v): answers after %v, load after %v, redundant after %v; %s",
		n, from, oldUptime, fallbacks, to, newUptime, first.answered.Sub(began).Round(100*time.Millisecond), checked, since(began),
		clockChanges(before, first))
}

func (c *powerCuts) end() {
	c.checkGuest()
	c.finish()
	if !keepLab() {
		c.stopAndCheckDisk(c.primary)
	}
}

var (
	// Linux logs this line once in a boot, when its timer interrupt runs too slowly. So do the emulated dom0s, which have no checkpoints.
	emulationLine = regexp.MustCompile(`^hrtimer: interrupt took`)
	// It logs this one once if the probe's real-time threads, which hold the registers, are charged with most of a second. That happens
	// where the emulated CPUs outnumber the computer's.
	throttlingLine = regexp.MustCompile(`^sched: RT throttling activated`)
	// Cooperative checkpoints log many lines, but none like these.
	alarmingLine = regexp.MustCompile(`BUG|WARNING|Oops|Call Trace|stall|unstable|I/O error|EXT4-fs error`)
)

// checkGuest requires that the load continues, and that the guest has met nothing unusual since the last check.
func (c *powerCuts) checkGuest() {
	c.Helper()
	r := c.awaitProgress()
	require.Equal(c, c.last.Boot, r.Boot, "the guest was booted")
	c.checkClocks(c.last, r)
	if c.method == transparent { // cooperative checkpoints inflate it
		steal, most := r.Steal-c.last.Steal, realTime(c.last, r)+time.Second
		assert.True(c, steal >= 0 && steal <= most*time.Duration(len(r.CPUs)), "the steal time changed by %v in %v", steal, most)
	}
	stats := c.clients.Stats()
	require.Zero(c, stats.Resets+stats.Timeouts, "connections broke")
	var unexpected []string
	for _, line := range r.Log {
		switch {
		case c.method == transparent && (emulationLine.MatchString(line) || c.hostCPUs > 1 && throttlingLine.MatchString(line)):
			c.Logf("the guest's kernel logged: %s", line)
		case c.method == transparent || alarmingLine.MatchString(line):
			unexpected = append(unexpected, line)
		}
	}
	if len(unexpected) > 0 {
		c.Errorf("the guest's kernel logged %d unexpected lines:\n%s", len(unexpected), strings.Join(unexpected[:min(len(unexpected), 60)], "\n"))
	}
	c.last = r
}

// realTime returns the most time that can have passed between two reports. An emulated host measures its CPU's frequency only roughly.
func realTime(before, after reading) time.Duration {
	return after.answered.Sub(before.asked)*102/100 + 100*time.Millisecond
}

// checkClocks requires that the clocks advanced between two reports, by no more than the real time.
func (l *probeLoad) checkClocks(before, after reading) {
	l.Helper()
	most := realTime(before, after)
	for name, step := range map[string]time.Duration{"CLOCK_MONOTONIC": after.Monotonic - before.Monotonic, "CLOCK_MONOTONIC_RAW": after.Raw - before.Raw} {
		require.Positive(l, step, "%s stopped or went back", name)
		require.LessOrEqual(l, step, most, "%s jumped", name)
	}
	assert.Equal(l, before.ClockSource, after.ClockSource)
	for cpu, w := range after.CPUs {
		require.Zero(l, w.StepsBack, "the monotonic clock on CPU %d: %+v", cpu, w)
		// Without a constant TSC, Xen keeps time for each CPU by itself, and Linux holds the clock of the one that is behind.
		// That happens to unprotected guests too.
		if l.hostCPUs == 1 {
			require.Zero(l, w.Standstills, "the monotonic clock on CPU %d: %+v", cpu, w)
		}
		// A sleeping watcher only wakes up if its CPU's timer works.
		if after.Monotonic-before.Monotonic > time.Second {
			require.Greater(l, w.Readings, before.CPUs[cpu].Readings, "the watcher on CPU %d does not run", cpu)
		}
	}
}

func clockChanges(before, after reading) string {
	var largest time.Duration
	for _, w := range after.CPUs {
		largest = max(largest, w.LargestForward)
	}
	return fmt.Sprintf("in %.1f s: monotonic %+.1f s, wall clock %+.1f s, steal %+.1f s; largest step so far %.1f s", after.answered.Sub(before.answered).Seconds(),
		(after.Monotonic - before.Monotonic).Seconds(), (after.Realtime - before.Realtime).Seconds(), (after.Steal - before.Steal).Seconds(), largest.Seconds())
}
