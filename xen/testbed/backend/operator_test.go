package backend

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios/script"
)

func TestOrdersThatDoNotFitAMachine(t *testing.T) {
	for name, actions := range map[string]string{
		"mtbf for a machine that has not joined":     "at 1s mtbf host c never\n",
		"join-host for a member, while nobody leads": "at 1s power-off a for 4s\nat 1s power-off b for 4s\nat 3s join-host a\nat 3s join-host b\n",
	} {
		t.Run(name, func(t *testing.T) {
			s, err := script.Parse(name, "scenario unfit\npurpose \"The order changes nothing.\"\nhost a\nhost b\nhost c spare\nwitness w\n"+
				"vm db level ha service log on a second b\nclients db count 1 rate 10/s keys 4\n"+actions+"run 6s\nexpect converged within 20s\n")
			require.NoError(t, err)
			result, log := run(t, s)
			require.Equal(t, reports.Pass, result.Outcome, "%v\n%s", result.Failures, log)
		})
	}
}
