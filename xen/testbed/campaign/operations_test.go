package campaign_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

func TestFalseOutcomesAreFound(t *testing.T) {
	for name, c := range map[string]struct{ steps, rule, text string }{
		"a start without a guest":  {"a$ stop db\ncanary-no-guests a\nb$ start db", campaign.RuleUntrue, "to switch db on has succeeded without"},
		"a move without a guest":   {"canary-no-guests b\nw$ migrate db", campaign.RuleUntrue, "to move db to b has succeeded without"},
		"a return without a guest": {"w$ maintain a\ncanary-no-guests a\nwait 5s\nw$ resume a --move-back", campaign.RuleUntrue, "its VMs back has succeeded without"},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := campaign.Parse(name, "pool a b w:witness\ndefine db a vol1\na$ protect db ha --from db.cfg --boot\nwait 5s\n"+c.steps)
			require.NoError(t, err)
			var trace bytes.Buffer
			result, err := campaign.Run(t, p, holdfast, &trace)
			require.NoError(t, err)
			require.Equal(t, c.rule, result.Rule, "%s", &trace)
			require.Contains(t, result.Text, c.text)
		})
	}
}
