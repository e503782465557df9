package campaign

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios/script"
)

// TestFound runs the failures that make explore has stored, as a campaign runs them.
func TestFound(t *testing.T) {
	files, err := filepath.Glob("testdata/found/*.hfs")
	require.NoError(t, err)
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".hfs")
		t.Run(name, func(t *testing.T) {
			_, number, _ := strings.Cut(name, "-seed-")
			seed, err := strconv.ParseUint(number, 10, 64)
			require.NoError(t, err, "the file must be called NAME-seed-N.hfs")
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			s, err := script.Parse(file, string(text))
			require.NoError(t, err)
			result := tryScript(t.Context(), s, seed, false, time.Now)
			require.NoError(t, result.err)
			require.Equal(t, reports.Pass, result.outcome, "%v", result.failure)
		})
	}
}
