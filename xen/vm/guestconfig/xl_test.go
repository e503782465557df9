package guestconfig

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestDiff(t *testing.T) {
	g, err := ParseNew(XL(nil), "db", started)
	require.NoError(t, err)
	g.Running = startedTraits()
	g.Running.Hardware.NICs[0].VLAN, g.Running.Hardware.NICs[0].DefaultVLAN = "30", false
	stored := XL(nil).Complete(g).Config

	for edit, want := range map[string][]string{
		"# a comment\nmemory=\"1024\"":                                 nil,
		"uuid = '" + guestUUID + "'":                                   nil,
		"vif = [ 'vlan=30, bridge=lan,mac=" + mac + "' ]":              nil,
		"disk = [ '/dev/vg/db,raw,hda,rw', 'vdev=hdc,devtype=cdrom' ]": nil,

		"memory = 2048; cpus = '2-3'":                   {"cpus", "memory"},
		"uuid = 'ffffffff-0000-4000-8000-000000000001'": {"uuid"},
		"vif = [ 'bridge=dmz' ]":                        {"vif"},
		"vif = [ 'bridge=lan,vlan=31' ]":                {"vif"},
		"vif = [ 'bridge=lan,mac=00:16:3e:7f:7f:7f' ]":  {"vif"},
		"vif += [ 'bridge=lan' ]":                       {"vif"},
		"disk += [ '/dev/vg/data,raw,hdb,rw' ]":         {"disk"},
	} {
		changed, err := XL(nil).Diff(stored, started+edit)
		require.NoError(t, err)
		require.Equal(t, want, changed, edit)
	}
	changed, err := XL(nil).Diff(stored, strings.Replace(started, "; vcpus = 2", "", 1))
	require.NoError(t, err)
	require.Equal(t, []string{"vcpus"}, changed)
}

// creator records the definition that a domain is created from.
type creator struct {
	hypervisor.Hypervisor
	created hypervisor.Definition
}

func (c *creator) Create(_ context.Context, d hypervisor.Definition, _ hypervisor.Memory) (hypervisor.Domain, error) {
	c.created = d
	return nil, nil
}

func TestCreatePutsDisksOnDevices(t *testing.T) {
	h := &creator{}
	d := hypervisor.Definition{Name: "db", Config: "name = 'db'\ndisk = [ '/dev/vg/a,raw,hda,rw', '/absent.iso,raw,hdc,cdrom', '/dev/vg/b,raw,hdb,ro' ]"}
	create := func(devices []Device) error {
		_, err := XL(h).Create(t.Context(), d, devices, hypervisor.Memory{})
		return err
	}
	require.NoError(t, create(nil))
	require.Equal(t, d, h.created)

	require.NoError(t, create([]Device{{Path: "/dev/nbd0"}, {Path: "/dev/nbd1"}}))
	s, err := XL(nil).Parse(h.created)
	require.NoError(t, err)
	require.Equal(t, []Disk{{Name: "hda", Target: "/dev/nbd0", Format: "raw"}, {Name: "hdb", Target: "/dev/nbd1", Format: "raw", ReadOnly: true}}, s.Disks)
	require.Empty(t, s.CDDrives[0].Target)

	require.ErrorContains(t, create([]Device{{Path: "/dev/nbd0"}}), "more disks than the 1")
}
