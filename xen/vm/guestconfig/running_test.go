package guestconfig

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// started is the configuration of the guest that startedTraits describes.
const started = `name = 'db'; type = 'hvm'; memory = 1024; vcpus = 2
disk = [ 'phy:/dev/vg/db,hda,w', ',hdc:cdrom,r' ]
vif = [ 'bridge=lan' ]
`

func startedTraits() *hypervisor.Traits {
	return &hypervisor.Traits{UUID: guestUUID, MACs: []string{mac}, Memory: 1024 << 20, Hardware: &hypervisor.Hardware{
		Type: "hvm", MaxMemoryMiB: 1024, VCPUs: 2, MaxVCPUs: 2,
		Disks: []hypervisor.AttachedDisk{{Name: "hda", Target: "/dev/vg/db", Format: "raw"}, {Name: "hdc", Target: "/inserted.iso", Format: "raw", CD: true, ReadOnly: true}},
		NICs:  []hypervisor.AttachedNIC{{Bridge: "lan", DefaultVLAN: true}},
	}}
}

func TestCheckRunningGuest(t *testing.T) {
	type hardware = hypervisor.Hardware
	for _, c := range []struct {
		name, edit string
		change     func(*hardware)
		want       string // empty: it can be protected at level ft
	}{
		{name: "as started"},
		{name: "less memory", edit: "memory = 512", want: "memory) is 512 in the configuration, and 1024 in the running VM"},
		{name: "more memory", edit: "memory = 2048", want: "is 2048 in the configuration"},
		{name: "another type", edit: "type = 'pvh'", want: "the type is pvh"},
		{name: "fewer vCPUs", edit: "vcpus = 1", want: "vcpus is 1"},
		{name: "spare vCPUs", change: func(h *hardware) { h.MaxVCPUs = 4 }, want: "maxvcpus is 2"},
		{name: "hot-attached disk", change: func(h *hardware) { h.Disks = append(h.Disks, hypervisor.AttachedDisk{Name: "xvdb"}) }, want: "xvdb is missing in the configuration, and a writable disk"},
		{name: "detached disk", change: func(h *hardware) { h.Disks = h.Disks[1:] }, want: "hda is a writable disk in the configuration, and missing"},
		{name: "read-only disk", change: func(h *hardware) { h.Disks[0].ReadOnly = true }, want: "a read-only disk in the running VM"},
		{name: "another volume", change: func(h *hardware) { h.Disks[0].Target = "/dev/vg/new" }, want: "the device of hda is /dev/vg/db"},
		{name: "another format", change: func(h *hardware) { h.Disks[0].Format = "qcow2" }, want: "the format of hda is raw"},
		{name: "hot-attached NIC", change: func(h *hardware) { h.NICs = append(h.NICs, hypervisor.AttachedNIC{ID: 1}) }, want: "the number of NICs"},
		{name: "replaced NIC", change: func(h *hardware) { h.NICs[0].ID = 1 }, want: "the devid of NIC 0"},
		{name: "hot-attached PCI device", change: func(h *hardware) { h.Passthrough = true }, want: "PCI passthrough"},
		{name: "another bridge", edit: "vif = [ 'bridge=dmz' ]", want: "the bridge of NIC 0 is dmz"},
		{name: "not the default bridge", edit: "vif = [ '' ]", want: "is the host's default in the configuration, and lan"},
		{name: "the default bridge", edit: "vif = [ '' ]", change: func(h *hardware) { h.NICs[0].DefaultBridge = true }},
		{name: "MAC address in short form", edit: "vif = [ 'bridge=lan,mac=0:16:3E:0:0:1' ]"},
		{name: "the same VLANs", edit: "vif = [ 'bridge=lan,vlan=31/30p' ]", change: func(h *hardware) { h.NICs[0].VLAN = "30p/31" }},
		{name: "another VLAN", edit: "vif = [ 'bridge=lan,vlan=30' ]", change: func(h *hardware) { h.NICs[0].VLAN = "1" }, want: "the VLAN of NIC 0 is 30"},
		{name: "no VLAN", edit: "vif = [ 'bridge=lan,vlan=5000' ]", want: "within 1 to 4094"},

		{name: "libvirt", change: func(h *hardware) { *h = hardware{Manager: "libvirt"} }, want: "db is managed by libvirt"},
		{name: "Open vSwitch", edit: "vif = [ 'script=vif-openvswitch,bridge=sw0.30' ]", change: func(h *hardware) { h.NICs[0].Bridge = "sw0.30" }},
		{name: "another tag", edit: "vif = [ 'script=vif-openvswitch,bridge=sw0.30' ]", change: func(h *hardware) { h.NICs[0].Bridge = "sw0.40" }, want: "sw0.40 in the running VM"},
		{name: "routed", edit: "vif = [ 'script=vif-route,ip=10.0.0.1' ]", want: "NIC 0 of db is routed"},
		{name: "routed by a script of the site", change: func(h *hardware) { h.NICs[0].Unsupported = xlcfg.NotBridged }, want: "NIC 0 of db is routed"},
		{name: "NIC in a driver domain", edit: "vif = [ 'bridge=lan,backend=net' ]", want: "driver domain"},
		{name: "disk in a driver domain", change: func(h *hardware) { h.Disks[0].DriverDomain = true }, want: "hda from a driver domain"},
		{name: "stub domain", edit: "device_model_stubdomain_override = 1", want: "stub domain"},
		{name: "stub domain that the file hides", change: func(h *hardware) { h.StubDomain = true }, want: "stub domain"},
		{name: "old QEMU", edit: "device_model_version = 'qemu-xen-traditional'", want: "qemu-xen-traditional"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, err := ParseNew(XL(nil), "db", started+c.edit)
			require.NoError(t, err)
			if g.Running = startedTraits(); c.change != nil {
				c.change(g.Running.Hardware)
			}
			if err = g.Check(model.LevelFT); c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}

func TestStubDomainAtLevelHA(t *testing.T) {
	g, err := ParseNew(XL(nil), "db", started+"device_model_stubdomain_override = 1")
	require.NoError(t, err)
	require.NoError(t, g.Check(model.LevelHA))
}

func TestGuestHoldsMoreMemoryThanItsFileSays(t *testing.T) {
	g, err := ParseNew(XL(nil), "db", "name = 'db'; type = 'pvh'; memory = 512")
	require.NoError(t, err)
	g.Running = &hypervisor.Traits{Memory: 4096 << 20}
	require.ErrorContains(t, g.Check(model.LevelFT), "db was not started with this configuration")
}

func TestFileWithoutMemoryIsRefusedForALargerGuest(t *testing.T) {
	for _, running := range []*hypervisor.Traits{{Memory: 2048 << 20}, {Hardware: &hypervisor.Hardware{Type: "pvh", MaxMemoryMiB: 2048}}} {
		g, err := ParseNew(XL(nil), "db", "name = 'db'; type = 'pvh'")
		require.NoError(t, err)
		g.Running = running
		require.ErrorContains(t, g.Check(model.LevelNone), "no line memory = …, so the VM would boot with 32 MiB, and it is running with 2048 MiB")
	}
}

func TestMACAddressCannotAddOptions(t *testing.T) {
	g, err := ParseNew(XL(nil), "db", started)
	require.NoError(t, err)
	g.Running = startedTraits()
	g.Running.MACs[0] += ",vlan=99"
	require.EqualError(t, g.Check(model.LevelNone), "the hypervisor reports no valid MAC address for NIC 0 of db")
}

func TestConfigurationBeyondTheLimitsIsRefused(t *testing.T) {
	long := started + strings.Repeat("#\n", model.MaxDocument/2)
	_, err := ParseNew(XL(nil), "db", long)
	require.ErrorIs(t, err, errTooLarge)
	_, err = XL(nil).Inherit(long, started)
	require.ErrorIs(t, err, errTooLarge)
	_, err = XL(nil).Diff(started, long)
	require.ErrorIs(t, err, errTooLarge)
	_, err = ParseNew(XL(nil), "db", started+strings.Repeat("vif += [ '' ]\n", xlcfg.MaxNICs))
	require.EqualError(t, err, "the VM has 65 NICs, and the limit is 64")
}

func TestCompleteTakesNICsFromTheRunningGuest(t *testing.T) {
	g, err := ParseNew(XL(nil), "db", "name = 'db'\nvif = [ 'devid=1,mac=,bridge=lan', 'devid=0,bridge=lan' ]")
	require.NoError(t, err)
	g.Running = &hypervisor.Traits{UUID: guestUUID, MACs: []string{mac, "00:16:3e:00:00:02"}, Hardware: &hypervisor.Hardware{
		NICs: []hypervisor.AttachedNIC{{VLAN: "1", DefaultVLAN: true}, {ID: 1, VLAN: "30"}},
	}}
	c, err := xlcfg.Parse(XL(nil).Complete(g).Config)
	require.NoError(t, err)
	require.Equal(t, []string{"vlan=30,mac=00:16:3e:00:00:02,devid=1,bridge=lan", "mac=" + mac + ",devid=0,bridge=lan"}, c["vif"])
}

func TestUnavailableTarget(t *testing.T) {
	for spec, want := range map[string]string{
		"/dev/vg/db,raw,xvda,rw":                   "",
		"/dev/vg/db,raw,xvda,rw,script=block-site": "",
		"drbd:ledger,xvda,w":                       `the script block-drbd provides it from "ledger"`,
		"vdev=xvda,script=block-dummy,target=/x":   "the script block-dummy",
		"images/dns.img,raw,xvda,rw":               "Specify the full path",
	} {
		if err := xlUnavailable(xlcfg.Config{"disk": {spec}}.Disks()[0]); want == "" {
			require.NoError(t, err, spec)
		} else {
			require.ErrorContains(t, err, want)
		}
	}
}
