package member

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckpointMemory(t *testing.T) {
	c, err := parseConfig("[checkpoints]\nmemory-mib = 512\n")
	require.NoError(t, err)
	require.Equal(t, 512, c.Checkpoints.MemoryMiB)
	_, err = parseConfig("[checkpoints]\nmemory-mib = 1\n")
	require.EqualError(t, err, "checkpoints.memory-mib is 1: the valid range is 32 to 1048576")
}
