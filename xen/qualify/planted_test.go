//go:build planted

package qualify

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/planted"
	"holdfast/xen/testbed/daemontest"
)

func TestPlantedEarlyRelease(t *testing.T) {
	planted.Plant(planted.DaemonReleasesEarly)
	t.Cleanup(func() { planted.Plant(planted.None) })
	for _, step := range append(named("pvh-ft-failover-transparent", "pvh-ft-failover-cooperative"), twoCuts(t)...) {
		daemontest.RunVirtual(t, step.Name(), func(t *testing.T) {
			result := newWorld(t).run([]Step{step}).Scenarios[0]
			require.NotEmpty(t, result.Failures)
			require.Contains(t, result.Failures[0].Text, "output was released before its checkpoint was acknowledged")
			require.LessOrEqual(t, result.Faults[len(result.Faults)-1].At, result.Failures[0].At, "the script went on after a failure")
		})
	}
}
