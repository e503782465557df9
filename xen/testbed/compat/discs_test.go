package compat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/memory"
)

// TestISOInAMixedPool: a released host gets an image, and a new VM that needs it.
func TestISOInAMixedPool(t *testing.T) {
	t.Parallel()
	today := todaysProgram(t)
	p := newPool(t, releasedProgram(t), today, today)
	p.found()
	path := filepath.Join(t.TempDir(), "os.iso")
	require.NoError(t, os.WriteFile(path, memory.DiscImage("os"), 0o600))
	p.w.awaitOutput("iso upload "+path, "os.iso is on a, b.")
	p.b.succeeds("create db --iso os.iso --disk 2M --memory 64M --second a --when-ready")
}
