package campaign_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

// The step qualify only begins a run. If every run were refused, plans would pass all the same.
func TestQualificationRunsToItsEnd(t *testing.T) {
	p, err := campaign.Parse("qualify", "pool a b w:witness\nqualify a b ft\nfinish")
	require.NoError(t, err)
	result := passes(t, p, "")
	require.Equal(t, 1, result.Done["holdfast qualify"])
	require.NotZero(t, result.Resumes)
	require.NotZero(t, result.Writes)
}
