package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// TestGoalsWhileUpgrading: a VM on its way to ft runs, is not ready yet, and is worth waiting for when its host shuts down.
func TestGoalsWhileUpgrading(t *testing.T) {
	s := &v1.StatusResponse{Vms: []*v1.VM{{Name: "db", Level: "ft", State: v1.VM_UPGRADING, RunsOn: "a", OtherCopy: "b"}}}
	reached, _ := running("db")(s)
	require.True(t, reached)
	reached, progress := redundant("db", "ft", 10)(s)
	require.False(t, reached)
	require.Contains(t, progress, "db: UPGRADING")
	reached, progress = moved("a")(s)
	require.False(t, reached)
	require.Equal(t, "a still runs: db", progress)
}
