package volume

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersionSpace(t *testing.T) {
	folder := t.TempDir()
	var full versionSpace
	require.NoError(t, full.take(folder, versionAllowance, 0), "a few blocks need no operator")
	require.ErrorContains(t, full.take(folder, 4096, spillReserve), "nearly full")

	var normal versionSpace
	require.NoError(t, normal.take(folder, 4<<30, 10<<30))
	require.NoError(t, normal.take(folder, 1<<30, 6<<30))
	require.ErrorContains(t, normal.take(folder, 4096, 5<<30), "half of the free space")
}
