package compat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOperationsInAMixedPool: today's members follow and share an operation whose effect happens on a released host.
func TestOperationsInAMixedPool(t *testing.T) {
	t.Parallel()
	today := todaysProgram(t)
	p := newPool(t, releasedProgram(t), today, today)
	p.found()
	p.a.protect("db", "ha", 1)
	p.awaitRedundant(1)
	require.Contains(t, p.b.succeeds("protect db ft --when-ready"), "db is redundant at level ft")
	p.w.awaitOutput("operations db", "db is redundant at level ft")
}

// TestScrubInAMixedPool: a copy on a released host cannot be read on request, and a released witness is not in the way.
func TestScrubInAMixedPool(t *testing.T) {
	t.Parallel()
	released, today := releasedProgram(t), todaysProgram(t)
	p := newPool(t, released, today, released)
	p.found()
	p.a.protect("db", "ha", 1)
	p.awaitRedundant(1)
	output, err := p.b.holdfast("scrub db")
	require.Error(t, err)
	require.Contains(t, output, "a has a copy of db, and runs a release that cannot scrub it")

	p.a.kill()
	p.a.program = today
	p.a.start()
	p.awaitRedundant(1)
	require.Contains(t, p.b.succeeds("scrub db --when-ready"), "Read all of db on a and b. Nothing is corrupt")
}
