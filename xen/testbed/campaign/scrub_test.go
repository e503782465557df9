package campaign_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

func TestScrubRepairsRot(t *testing.T) {
	p, err := campaign.Parse("scrub", `pool a b w:witness
		define db a vol1
		a$ protect db ha --from db.cfg --boot
		wait 4s
		cold-data
		heal
		rot db a copy 0 unreadable
		rot db b copy 2 wrong
		w$ scrub db
		w$ stop db
		heal
		rot db b copy 1 wrong
		w$ scrub db
		w$ start db`)
	require.NoError(t, err)
	result := passes(t, p, "")
	require.Equal(t, 3, result.Done["rot"])
	require.Equal(t, 2, result.Done["holdfast scrub"])
}
