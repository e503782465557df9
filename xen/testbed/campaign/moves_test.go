package campaign_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

func TestPlannedMovesAreChecked(t *testing.T) {
	const pool = "pool a b w:witness\nlatency 5ms 2ms\ndefine db a vol1\na$ protect db ha --from db.cfg --boot\nwait 5s\n"
	for name, test := range map[string]struct {
		steps, rule string
		moves       int
	}{
		"migrate":                     {steps: "w$ migrate db", moves: 1},
		"move back":                   {steps: "w$ maintain a\nw$ resume a --move-back", moves: 2},
		"maintain":                    {steps: "w$ maintain a\nw$ resume a", moves: 1},
		"a host's reboot":             {steps: "a$ maintain --until-boot\npower-off a keep\nwait 3s\npower-on a", moves: 1},
		"with a shutdown":             {steps: "w$ migrate db --shutdown"},
		"the target fails":            {steps: "w$ migrate db &\nwait 15ms\npower-off b lose\nfinish\nwait 10s"},
		"a crash in place of live":    {steps: "w$ migrate db &\ncanary-crash db", rule: campaign.RuleHarmed},
		"a crash without a shutdown":  {steps: "w$ migrate db --shutdown &\ncanary-crash db", rule: campaign.RuleHarmed},
		"a crash as the target fails": {steps: "w$ migrate db &\npower-off b lose\ncanary-crash db\nwait 10s", rule: campaign.RuleHarmed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, err := campaign.Parse(name, pool+test.steps)
			require.NoError(t, err)
			var trace bytes.Buffer
			result, err := campaign.Run(t, p, holdfast, &trace)
			require.NoError(t, err)
			require.Equal(t, test.rule, result.Rule, "%s", &trace)
			require.Equal(t, test.moves, result.LiveMoves, "%s", &trace)
		})
	}
}
