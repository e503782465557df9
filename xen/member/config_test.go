package member

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// init and join complete the configuration; what people wrote stays.
func TestConfigIsKept(t *testing.T) {
	c, err := parseConfig("patience = 3\n[network]\nmanagement = '10.0.0.1'\noverhear = false\n")
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "holdfast.toml")
	require.NoError(t, c.Write(file))
	again, err := ReadConfig(file)
	require.NoError(t, err)
	require.Equal(t, c, again)
	require.Equal(t, 3, again.Patience)
	require.True(t, again.Network.Quiet())
	require.False(t, new(Network).Quiet(), "without a word it is on")

	_, err = parseConfig("[disks]\ntimeout-seconds = 1\n")
	require.EqualError(t, err, "disks.timeout-seconds is 1: the valid range is 2 to 300")
	c, err = parseConfig("[disks]\npoll-microseconds = 0\n")
	require.NoError(t, err)
	require.Equal(t, new(int), c.Disks.PollMicroseconds, "never is not the default")
	_, err = parseConfig("[disks]\npoll-microseconds = -1\n")
	require.EqualError(t, err, "disks.poll-microseconds is -1: the valid range is 0 to 2000")
	_, err = parseConfig("patience = 51\n")
	require.EqualError(t, err, "patience is 51: the valid range is 1 to 50")
}
