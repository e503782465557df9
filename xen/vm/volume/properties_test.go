package volume

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

type properties = hypervisor.DiskProperties

type fixedDevices struct {
	hypervisor.Attacher
	properties
}

func (w fixedDevices) Describe(string) (properties, error) { return w.properties, nil }

type reportingDomain struct {
	hypervisor.Domain
	told map[string]properties
}

func (d reportingDomain) DiskProperties() (map[string]properties, error) { return d.told, nil }

func TestDescribe(t *testing.T) {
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
			spec, err := guestconfig.XL(nil).Parse(hypervisor.Definition{Name: "db", Config: "name = 'db'\ndisk = [ ',,hdc,cdrom', '/dev/vg/db,raw,xvda,rw" + c.options + "' ]"})
			require.NoError(t, err)
			s, disks := &Store{cfg: Config{Attacher: fixedDevices{properties: c.device}}}, &hypervisor.Disks{}
			if err = s.Describe("db", spec, c.domain, disks); c.refused != "" {
				require.ErrorContains(t, err, c.refused)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, disks.Properties)
		})
	}
}
