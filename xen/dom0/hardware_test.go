package dom0

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// nodes is a xenstore with fixed content.
type nodes map[string]string

func (n nodes) Read(path string) (string, error) {
	if value, there := n[path]; there {
		return value, nil
	}
	return "", xenstore.ErrMissing
}

func (n nodes) List(folder string) (names []string, err error) {
	for path := range n {
		rest, below := strings.CutPrefix(path, folder+"/")
		if name, _, _ := strings.Cut(rest, "/"); below && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, nil
}

func TestReadHardware(t *testing.T) {
	store := nodes{}
	for folder, values := range map[string]string{
		"/libxl/7":                        "type=hvm",
		"/local/domain/7":                 "memory/static-max=1048576 memory/target=524288 cpu/0/availability=online cpu/1/availability=offline image/device-model-domid=8",
		"/local/domain/0/backend/pci/7/0": "num_devs=1",
		"/libxl/7/device/vbd/768":         "dev=hda type=phy params=/dev/by-path/ip-1:3260 mode=w device-type=disk backend=/local/domain/0/backend/vbd/7/768",
		"/libxl/7/device/vbd/5632":        "dev=hdc type=qdisk params=aio:/a.iso mode=r device-type=cdrom",
		"/libxl/7/device/vbd/51728":       "dev=xvdb type=qdisk params=qcow2:/b mode=w device-type=disk backend=/local/domain/3/backend/qdisk/7/51728",
		"/libxl/7/device/vif/10":          "bridge=dmz backend=/local/domain/3/backend/vif/7/10",
		"/libxl/7/device/vif/2":           "bridge=lan backend=/local/domain/0/backend/vif/7/2",
	} {
		for _, pair := range strings.Fields(values) {
			key, value, _ := strings.Cut(pair, "=")
			store[folder+"/"+key] = value
		}
	}
	h, err := readHardware(store, 7)
	require.NoError(t, err)
	require.Equal(t, &hypervisor.Hardware{
		Type: "hvm", MaxMemoryMiB: 1024, VCPUs: 1, MaxVCPUs: 2, StubDomain: true, Passthrough: true,
		Disks: []hypervisor.AttachedDisk{
			{Name: "hda", Target: "/dev/by-path/ip-1:3260", Format: "raw"},
			{Name: "hdc", Target: "/a.iso", Format: "raw", CD: true, ReadOnly: true},
			{Name: "xvdb", Target: "/b", Format: "qcow2", DriverDomain: true},
		},
		NICs: []hypervisor.AttachedNIC{{ID: 2, Bridge: "lan"}, {ID: 10, Bridge: "dmz", Unsupported: xlcfg.InDriverDomain}},
	}, h)

	h, err = readHardware(store, 9)
	require.NoError(t, err)
	require.Contains(t, h.Manager, "XAPI", "libxl knows nothing of it")
}

func TestGuestCannotChangeOrHideItsNICs(t *testing.T) {
	store := nodes{
		"/libxl/7/device/vif/10/mac":       "00:16:3E:00:00:0A",
		"/libxl/7/device/vif/2/mac":        "00:16:3e:00:00:02",
		"/local/domain/7/device/vif/2/mac": "00:16:3e:00:00:07,vlan=99",
	}
	nics, err := readNICs(store, 7)
	require.NoError(t, err)
	require.Equal(t, []recordedNIC{{"2", []byte{0, 0x16, 0x3e, 0, 0, 2}}, {"10", []byte{0, 0x16, 0x3e, 0, 0, 10}}}, nics)

	store["/libxl/7/device/vif/2/mac"] += ",vlan=99"
	_, err = readNICs(store, 7)
	require.EqualError(t, err, "xenstore /libxl/7/device/vif/2 has no valid MAC address")
}
