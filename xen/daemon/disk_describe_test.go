package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/hypervisor"
)

type properties = hypervisor.DiskProperties

type fixedDevices struct {
	DiskWay
	properties
}

func (w fixedDevices) Describe(string) (properties, error) { return w.properties, nil }

type reportingDomain struct {
	hypervisor.Domain
	told map[string]properties
}

func (d reportingDomain) DiskProperties() (map[string]properties, error) { return d.told, nil }

func TestDescribeDisks(t *testing.T) {
	plain, raid := properties{SectorSize: 512}, properties{SectorSize: 4096, WriteThrough: true, Discard: true}
	running := func(told properties) hypervisor.Domain {
		return reportingDomain{told: map[string]properties{"xvda": told}}
	}
	for _, c := range []struct {
		name, options string
		device        properties
		domain        hypervisor.Domain
		want          properties
		refused       string
	}{
		{name: "a guest that is off", device: raid, want: raid},
		{name: "a guest that has not connected yet", device: raid, domain: reportingDomain{}, want: raid},
		{name: "the device has changed since the guest connected", device: plain, domain: running(raid), want: raid},
		{name: "the device has lost its cache since", device: properties{SectorSize: 512, WriteThrough: true}, domain: running(plain), want: properties{SectorSize: 512, WriteThrough: true}},
		{name: "no-discard", options: ",no-discard", device: raid, want: properties{SectorSize: 4096, WriteThrough: true}},
		{name: "QEMU hides the device", options: ",backendtype=qdisk", device: raid, want: properties{SectorSize: 512, Discard: true}},
		{name: "QEMU caches a running guest's writes", options: ",backendtype=qdisk", device: plain, domain: running(plain), refused: "protect it with --boot"},
		{name: "huge sectors", device: properties{SectorSize: 16384}, refused: "has sectors of 16384 bytes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, err := readGuest(hypervisor.Definition{Name: "db", Config: "name = 'db'\ndisk = [ ',,hdc,cdrom', '/dev/vg/db,raw,xvda,rw" + c.options + "' ]"})
			require.NoError(t, err)
			d, disks := &Daemon{cfg: Config{Disks: Disks{Way: fixedDevices{properties: c.device}}}}, &hypervisor.Disks{}
			if err = d.describeDisks(g, c.domain, disks); c.refused != "" {
				require.ErrorContains(t, err, c.refused)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, disks.Properties)
		})
	}
}

// TestUnknownCacheModeIsWriteThroughUntilFlush: this is for a guest of an earlier release on a host that does not have its devices.
func TestUnknownCacheModeIsWriteThroughUntilFlush(t *testing.T) {
	f := &frontend{s: &storage{disks: make([]served, 2)}, flushed: make([]bool, 2)}
	write, flush := &nbd.Request{Op: nbd.Write}, &nbd.Request{Op: nbd.Flush}
	require.True(t, f.writesThrough(0, write))
	f.writesThrough(0, flush)
	require.False(t, f.writesThrough(0, write))
	require.True(t, f.writesThrough(1, write), "each disk has its own mode")
}

func TestEarlierReleaseGetsNoLargeSectors(t *testing.T) {
	d := newAlone(t)
	g := &guest{definition: hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{Disk: hypervisor.Disk{Name: "xvda", Properties: properties{SectorSize: 4096}}}}}
	hosts := map[model.NodeID]hypervisor.Machine{2: {}, 3: {DiskProperties: true}}
	require.ErrorContains(t, d.serves(model.LevelHA, g, 1, 2, hosts), "sectors of 4096 bytes")
	require.NoError(t, d.serves(model.LevelHA, g, 1, 3, hosts))
	g.definition.Disks.Properties.SectorSize = 512
	require.NoError(t, d.serves(model.LevelHA, g, 1, 2, hosts))
}

// TestEarlierReleaseIsKnownByItsSession: it would take a write without data for a lost one.
func TestEarlierReleaseIsKnownByItsSession(t *testing.T) {
	s, opened := &storage{}, &model.Message{Kind: model.MsgIntent, From: 2}
	s.notePeer(opened)
	require.Equal(t, model.Nodes(2), s.noDiscards)
	announceDiscards(opened)
	s.notePeer(opened)
	require.True(t, s.noDiscards.Empty(), "it was upgraded")
}
