package volume

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/layout"
	"holdfast/xen/hypervisor"
)

// xvdb is removed, and then another xvdb is added before xvdc. No extent moves, and what was stored still opens.
func TestReshapeMovesNoExtent(t *testing.T) {
	const extent = 64 << 10
	const stored = `{"name":"xvda","size":65536,"more":[{"name":"xvdb","size":512},{"name":"xvdc","size":65536}],"extent":65536,` +
		`"runs":[{"disk":0,"extents":1},{"disk":3,"extents":2},{"disk":2,"extents":1},{"disk":1,"extents":1}],` +
		`"removed":[{"name":"xvdb","size":131072,"keptAs":"xvdb-1"}]}`
	disks := &hypervisor.Disks{
		Disk: hypervisor.Disk{Name: "xvda", Size: extent}, More: []hypervisor.Disk{{Name: "xvdb", Size: 2 * extent}, {Name: "xvdc", Size: extent}}, Extent: extent,
	}
	disks, err := Reshape(disks, []string{"xvda", "xvdb", "xvdc"}, []string{"xvda", "xvdc"}, nil, "-1")
	require.NoError(t, err)
	disks, err = Reshape(disks, []string{"xvda", "xvdc"}, []string{"xvda", "xvdb", "xvdc"}, []hypervisor.Disk{{Name: "xvdb", Size: 512}}, "-2")
	require.NoError(t, err)

	var opened hypervisor.Disks
	require.NoError(t, json.Unmarshal([]byte(stored), &opened))
	require.Equal(t, &opened, disks)
	_, parts, err := layOut(&opened)
	require.NoError(t, err)
	for disk, want := range []int64{0, 4 * extent, 3 * extent} {
		at, _ := layout.Place(parts, disk, 0)
		require.Equal(t, want, at)
	}
	require.Equal(t, "data-xvdb.2", fileOf("xvdb", opened.Removed))
}
