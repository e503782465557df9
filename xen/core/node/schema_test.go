package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/hypervisor"
)

// The expected resources are a part of log format 10, and must never change.
func TestSchemaFindsResources(t *testing.T) {
	homes := model.Nodes(1, 2)
	state := pool.New(pool.Members{Hosts: homes})
	resources := func(number uint16, document any) []pool.Resource {
		key := model.DocumentKey{VM: 1, Number: number}
		return schema{}.Resources(state, model.Document{DocumentKey: key, Data: Create(key, document).Data}, homes)
	}
	name := pool.Resource{Kind: pool.ResourceName, Name: "db"}
	disk := hypervisor.Disk{Devices: map[model.NodeID]string{2: "/dev/sdb"}, Identity: "x"}
	device := pool.Resource{Kind: pool.ResourceDevice, Name: "/dev/sdb", Identity: "x", Hosts: model.Nodes(2)}
	former := hypervisor.Disk{FormerDevices: map[model.NodeID]string{1: "/dev/sdc"}}

	for _, disks := range []*hypervisor.Disks{{Disk: disk}, {Disk: former, More: []hypervisor.Disk{disk}}} {
		require.Equal(t, []pool.Resource{name, device}, resources(DocumentDefinition, hypervisor.Definition{Name: "db", Disks: disks}))
	}
	shared := &hypervisor.SharedDisks{Disks: []hypervisor.SharedDisk{{Path: "/dev/san/db", ID: "y"}, {Path: "/srv/tools", ReadOnly: true}}}
	require.Equal(t, []pool.Resource{
		name,
		{Kind: pool.ResourceDevice, Name: "/dev/san/db", Hosts: homes},
		{Kind: pool.ResourceSharedDisk, Name: "/dev/san/db", Identity: "y"},
		{Kind: pool.ResourceDevice, Name: "/srv/tools", Hosts: homes, ReadOnly: true},
	}, resources(DocumentDefinition, hypervisor.Definition{Name: "db", Shared: shared}))

	added := []hypervisor.Disk{{Name: "xvdb"}, disk}
	require.Equal(t, []pool.Resource{device}, resources(DocumentPendingConfig, PendingConfig{Base: ConfigSum(""), Added: added}))
	require.Empty(t, resources(DocumentPendingConfig, PendingConfig{Base: ConfigSum("another"), Added: added}), "it is void")
	require.Empty(t, resources(DocumentDefinition, map[string]any{"name": "db", "disk": 1}), "it is malformed")
}
