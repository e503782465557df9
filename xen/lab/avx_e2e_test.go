package lab_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestGuestKeepsItsAVXRegisters: a guest program holds a pattern in a YMM register through cooperative checkpoints and a failover.
func TestGuestKeepsItsAVXRegisters(t *testing.T) {
	needLab(t)
	const checkpoints = 50
	c := newPowerCuts(t, 12, cooperative, "--avx")
	c.must(c.primary, "holdfast set db latency-target=1000ms") // suspends in close succession would leave the program no time to run
	c.must(c.primary, "holdfast set db checkpoint-method="+cooperative)
	c.awaitMethod()
	require.Empty(t, c.ask("hold").Failures)
	began, first := time.Now(), c.checkpoints(cooperative)
	for taken := 0; taken < checkpoints; time.Sleep(5 * time.Second) {
		before := taken
		c.await("another checkpoint is cooperative", func() bool {
			taken = c.checkpoints(cooperative) - first
			return taken > before
		})
	}
	c.requireAVXKept()
	t.Logf("the register was kept through %d cooperative checkpoints in %v", c.checkpoints(cooperative)-first, since(began))

	c.awaitRedundant(c.primary)
	require.NoError(t, c.lab.Act(t.Context(), c.primary, "off"))
	c.requireAVXKept()
	t.Logf("the register was kept through a failover")
	c.ask("release")
}

// requireAVXKept requires that the guest's program still compares its register, and has never found it changed.
func (l *probeLoad) requireAVXKept() {
	l.Helper()
	before := l.ask("report")
	l.await("the guest compares its register again", func() bool {
		r := l.ask("report")
		require.Equal(l, l.last.Boot, r.Boot, "the guest was booted")
		require.Zero(l, r.AVXChanges, "changes of the register in %d comparisons", r.AVXChecks)
		return r.AVXChecks > before.AVXChecks
	})
}
