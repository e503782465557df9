package member

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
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

func TestConfigErrorsNameTheKeyAndTheMistake(t *testing.T) {
	const space = `found '\u00a0' (U+00A0) outside quotes; use plain spaces and straight quotes`
	for text, want := range map[string]string{
		"[network]\nport = \"9470\"":       "line 2, column 8: network.port takes a whole number, without quotes",
		"[disks]\npoll-microseconds = '1'": "line 2, column 21: disks.poll-microseconds takes a whole number, without quotes",
		"[network]\noverhear = 'no'":       "line 2, column 12: network.overhear takes true or false, without quotes",
		"[metrics]\nlisten = 9472":         "line 2, column 10: metrics.listen takes one value in quotes",
		"[peers]\nb = 12":                  "line 2, column 5: peers.b takes one value in quotes",
		"\u00a0patience = 2":               "line 1, column 1: " + space,
		"patience\u00a0= 2":                "line 1, column 9: " + space,
		"patience =\u00a02":                "line 1, column 11: " + space,
		"patience = 2\u00a0":               "line 1, column 13: " + space,
		"[disks]\nfolder = '/ä'\u00a0# hm": "line 2, column 14: " + space,
	} {
		_, err := parseConfig(text)
		assert.EqualError(t, err, want, "%q", text)
	}
}

func TestConfigIsReadOnlyUpToItsLimit(t *testing.T) {
	_, err := ReadConfig("/dev/zero")
	require.EqualError(t, err, "configuration /dev/zero: it is larger than 256 KiB")
}
