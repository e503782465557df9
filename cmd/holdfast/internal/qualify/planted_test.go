//go:build planted

package qualify

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/planted"
	"holdfast/xen/daemon/daemontest"
)

func TestPlantedEarlyRelease(t *testing.T) {
	planted.Plant(planted.DaemonReleasesEarly)
	t.Cleanup(func() { planted.Plant(planted.None) })
	for _, step := range append(named("pvh-ft-failover-transparent", "pvh-ft-failover-cooperative"), twoCuts(t)...) {
		daemontest.RunVirtual(t, step.Name(), func(t *testing.T) {
			failures := newWorld(t).run([]Step{step}).Scenarios[0].Failures
			require.NotEmpty(t, failures)
			require.Contains(t, failures[0].Text, "output was released before its checkpoint was acknowledged")
		})
	}
}
