package overrides

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

func reportOf(vm model.VMID, by model.NodeID, gen model.Gen, newest model.NodeID) Change {
	return Change{Key: Key{Override: 9, Kind: Dropped, VM: vm, Name: "web"}, Gen: gen, Reporters: model.Nodes(by), Newest: newest}
}

func TestNewerReportCountsInEitherOrder(t *testing.T) {
	older, newer := reportOf(1, 1, 3, 1), reportOf(1, 2, 4, 2)
	want := newer
	want.Reporters = model.Nodes(1, 2)
	require.Equal(t, []Change{want}, merge(nil, older, newer))
	require.Equal(t, []Change{want}, merge(nil, newer, older))
}

func TestOnlyNewerDataElsewhereReopensAChange(t *testing.T) {
	closed := reportOf(1, 1, 3, 1)
	closed.Closed = true
	require.True(t, merge(nil, closed, reportOf(1, 2, 3, 1))[0].Closed)
	require.True(t, merge(nil, closed, reportOf(1, 2, 4, 1))[0].Closed)

	newer := reportOf(1, 2, 4, 2)
	closed.Devices, newer.Devices = []Device{{Host: 1, Path: "/dev/sdb", Reused: true}}, []Device{{Host: 1, Path: "/dev/sdb"}}
	reopened := merge(nil, closed, newer)[0]
	require.False(t, reopened.Closed)
	require.True(t, reopened.Devices[0].Taken, "the VM that was protected from it must not close the change again")
}

func TestFullDocumentLosesNoOpenChange(t *testing.T) {
	var reports []Change
	for vm := range model.VMID(400) {
		reports = append(reports, reportOf(vm, 1, 3, 1))
	}
	list, left := addReports(nil, reports)
	require.NotEmpty(t, left)
	require.Equal(t, reports, append(list, left...))

	for i := range list {
		list[i].Closed, list[i].NameTaken = true, true
	}
	require.Less(t, len(node.Create(documentKey, document{Format: format, Changes: list}).Data), model.MaxDocument)
	list, _ = addReports(list, left)
	require.Contains(t, list, left[0])
}

func TestEachOutdatedDeviceIsGuardedUntilItIsReused(t *testing.T) {
	change := reportOf(1, 2, 4, 2)
	change.Closed, change.Devices = true, []Device{{Host: 1, Path: "/dev/sdb"}, {Host: 1, Path: "/dev/sdc", Reused: true}}
	for path, guarded := range map[string]bool{"/dev/sdb": true, "/dev/sdc": false} {
		use := pool.Use{Resource: pool.Resource{Kind: pool.ResourceDevice, Name: path, Hosts: model.Nodes(1)}}
		require.Equal(t, guarded, change.mayBeOutdated([]pool.Use{use}), path)
	}
}
