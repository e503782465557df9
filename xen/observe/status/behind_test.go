package status

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/pool"
	"holdfast/xen/observe/redundancy"
	"holdfast/xen/pool/cluster"
)

func TestReportShowsThatTheLogIsBehind(t *testing.T) {
	const applied = 10
	vms := []redundancy.VM{{Name: "stopped", Config: pool.Config{Gen: 4, Off: true}}, {Name: "running", Config: pool.Config{Gen: 4}}}
	for name, c := range map[string]struct {
		applied      uint64
		vm, revision string
		want         bool
	}{
		"a stopped VM has changed":             {11, "stopped", "6", true},
		"a VM was added":                       {11, "new", "1", true},
		"something else was decided":           {11, "stopped", "4", false},
		"a running VM is judged by its state":  {11, "running", "6", false},
		"the other member is behind":           {9, "stopped", "3", false},
		"it still has a VM that was forgotten": {9, "forgotten", "7", false},
	} {
		r := report{readiness: &cluster.Readiness{Applied: c.applied}, vms: map[string]cluster.Progress{c.vm: {Revision: c.revision}}}
		require.Equal(t, c.want, r.knowsMore(applied, vms), name)
	}
}
