package featureset

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestImmunitiesInTheLastWordsAreCompared(t *testing.T) {
	immune := Set{17: 1 << 30, 18: 1<<1 | 1<<2}
	require.Equal(t, []string{"its-no", "tsa-sq-no", "tsa-l1-no"}, immune.Subtract(make(Set, 19)).Names())
	require.Equal(t, []string{"its-no"}, immune.Subtract(make(Set, 18)).Names(), "an earlier release does not report the last word")
}
