package volume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

// An extent has both kinds of blocks, and only the file of the second kind needs no more space.
func TestFailureToSaveStaysReported(t *testing.T) {
	v := openVolume(t)
	var g geometry
	v.do(func() { g = v.geometry })
	contradicted, others := []disk.Version{{At: 0, Data: block('C')}}, []disk.Version{{At: sums.Block, Data: block('O')}}
	require.NoError(t, v.saveOwn(&g, nil, others))

	v.store.versionSpace.used, v.store.versionSpace.measuredAt = 1<<60, time.Now().Add(time.Hour)
	require.ErrorIs(t, v.saveOwn(&g, contradicted, others), errUnsaved)
	reported := make(chan error)
	v.node.Soon(func() { reported <- v.UnsavedVersions() })
	require.Error(t, <-reported)
}
