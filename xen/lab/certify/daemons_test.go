package certify

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/scenarios/library"
)

func TestDaemonsRunAllThatTheLabRuns(t *testing.T) {
	onLab := 0
	for _, name := range library.List() {
		s, err := library.Get(name)
		require.NoError(t, err)
		if Supported(s, &holdfast{}, Options{}) == nil {
			onLab++
			assert.NoError(t, Daemons().Supports(s), name)
		}
	}
	t.Logf("the lab runs %d scripts", onLab)
	require.GreaterOrEqual(t, onLab, 179)
}
