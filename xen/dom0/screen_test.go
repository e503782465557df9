package dom0

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/testbed/netns"
)

func TestScreenNIC(t *testing.T) {
	on := true
	plain, filtering := &netlink.Bridge{}, &netlink.Bridge{VlanFiltering: &on}
	for _, c := range []struct {
		spec, kernel string
		bridge       netlink.Link
		want         string
	}{
		{"vifname=web0", "6.1.0-18-amd64", plain, ""},
		{"vlan=30", "4.19.0+1", filtering, ""},
		{"vifname=web0", "5.4.0", plain, "needs Linux 5.5 or later, and it has 5.4"},
		{"vlan=30", "6.1", plain, "does not filter VLANs"},
		{"bridge=sw0", "6.1", &netlink.GenericLink{LinkType: "openvswitch"}, "Open vSwitch"},
		{"bridge=sw0.30", "6.1", nil, "needs a Linux bridge sw0.30"},
		{"bridge=eth0", "6.1", &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}}, "eth0, which is not a Linux bridge"},
		{"script=/etc/xen/scripts/vif-nat", "6.1", plain, "NAT"},
	} {
		err := screenNIC(xlcfg.Config{"vif": {c.spec}}.NICs()[0], c.bridge, parseKernel(c.kernel))
		if c.want == "" {
			require.NoError(t, err, c.spec)
		} else {
			require.ErrorContains(t, err, c.want)
		}
	}
}

func TestOldKernelIsNamed(t *testing.T) {
	require.ErrorContains(t, blameKernel(fs.ErrNotExist, parseKernel("4.9.0-8-amd64")), "dom0 runs Linux 4.9, and Holdfast needs 4.18")
	require.Equal(t, fs.ErrNotExist, blameKernel(fs.ErrNotExist, parseKernel("5.0.1")))
	require.Equal(t, fs.ErrNotExist, blameKernel(fs.ErrNotExist, parseKernel("custom")))
}

func TestOtherToolstack(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(root+"/etc/libvirt/libxl", 0o700))
	require.NoError(t, os.WriteFile(root+"/etc/libvirt/libxl/web.xml", nil, 0o600))
	require.NoError(t, otherToolstack(root, "db"))
	require.ErrorContains(t, otherToolstack(root, "web"), "virsh undefine web")
	require.NoError(t, os.WriteFile(root+"/etc/xensource-inventory", nil, 0o600))
	require.ErrorContains(t, otherToolstack(root, "db"), "XAPI")
}

func TestDefaultBridgeIsLookedFor(t *testing.T) {
	devices, unnamed := t.TempDir(), xlcfg.Config{"vif": {"model=e1000"}}
	bridge := xlcfg.NIC{}.WithDefaults(hostSettings()).Bridge
	require.EqualError(t, lacks(unnamed, devices), "its bridge "+bridge+" does not exist")
	require.NoError(t, lacks(xlcfg.Config{"vif": {"script=vif-route"}}, devices))

	require.NoError(t, os.MkdirAll(filepath.Join(devices, "eth1", "bridge"), 0o700))
	require.NoError(t, lacks(xlcfg.Config{"vif": {"bridge=xenbr1"}}, devices), "Xen's script takes eth1")
}

func TestRenamedCardIsFound(t *testing.T) {
	netns.Need(t)
	host := netns.Host(t, "hf-vifname")
	netns.Sh(t, "ip -n hf-vifname link add web0 type veth peer name guest")
	var nic netlink.Link
	var first, again, found, absent error
	host(func() {
		first, again = restoreName("vif7.0", "web0"), restoreName("vif7.0", "web0")
		absent = restoreName("vif7.0-emu", "web0-emu")
		nic, found = netlink.LinkByName("vif7.0")
	})
	require.NoError(t, first)
	require.NoError(t, again)
	require.NoError(t, found)
	require.Equal(t, "web0", nic.Attrs().Name)
	require.ErrorAs(t, absent, &netlink.LinkNotFoundError{})
}
