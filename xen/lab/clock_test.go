package lab

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// A dom0 whose clock is 37 times too slow looks healthy, but its daemon takes minutes to miss a dead host.
func TestCorrectClock(t *testing.T) {
	for name, test := range map[string]struct {
		frequencies string
		corrected   bool
		failure     string
	}{
		"right":          {frequencies: "1995.319\n1995.312\n"},
		"two processors": {frequencies: "1995.319\n1996.100\n1996.100\n"},
		"too slow":       {frequencies: "1995.319\n74353.184\n", corrected: true},
		"too fast":       {frequencies: "1995.319\n997.660\n", corrected: true},
		"unknown":        {frequencies: "1995.319\n", failure: "clock of host a: no frequencies"},
	} {
		t.Run(name, func(t *testing.T) {
			corrected, told := false, false
			err := correctClock(t.Context(), func(_ context.Context, text string) (string, error) {
				corrected = corrected || text == useXenClock
				return test.frequencies, nil
			}, "a", func(string, ...any) { told = true })
			if test.failure != "" {
				require.ErrorContains(t, err, test.failure)
			} else {
				require.NoError(t, err)
			}
			require.Equal(t, test.corrected, corrected)
			require.Equal(t, test.corrected, told)
		})
	}
}
