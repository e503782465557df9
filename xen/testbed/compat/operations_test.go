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
