package dom0

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netdev"
)

// Screen implements hypervisor.Screener.
func (h *Dom0) Screen(definition hypervisor.Definition) error {
	c, err := xlcfg.Parse(definition.Config)
	if err != nil {
		return err
	}
	if err := otherToolstack("/", c.Text("name")); err != nil {
		return err
	}
	for _, nic := range nicsOn(c, networkDevices) {
		bridge, _ := netlink.LinkByName(nic.Bridge) // Prepare reports one that is missing
		if err := screenNIC(nic, bridge, runningKernel()); err != nil {
			return fmt.Errorf("NIC %d %w", nic.ID, err)
		}
	}
	return nil
}

// otherToolstack returns an error if another toolstack than xl manages the host or the guest, and would start the guest behind the pool's back.
func otherToolstack(root, guest string) error {
	if !missing(filepath.Join(root, "etc/xensource-inventory")) {
		return errors.New("XAPI manages this host (XCP-ng or XenServer), and Holdfast supports only the toolstack xl")
	}
	if !missing(filepath.Join(root, "etc/libvirt/libxl", guest+".xml")) {
		return fmt.Errorf("libvirt has a definition of it, and Holdfast supports only the toolstack xl. Remove that with virsh undefine %s", guest)
	}
	return nil
}

// screenNIC returns what is wrong with a NIC, as a phrase that follows its name. bridge is the device that it names, or nil.
func screenNIC(nic xlcfg.NIC, bridge netlink.Link, k kernel) error {
	if why := nic.Unsupported(); why != "" {
		return errors.New(why)
	}
	switch {
	case nic.Name != "" && k.before(alternativeNames):
		return fmt.Errorf("has a vifname, for which dom0 needs Linux %v or later, and it has %v. Remove vifname, or upgrade the kernel", alternativeNames, k)
	case nic.OpenVSwitch():
		return screenSwitch(nic.Bridge)
	case bridge == nil:
		return fmt.Errorf("needs a Linux bridge %s, and there is no such device. For Open vSwitch, add script=vif-openvswitch", nic.Bridge)
	case notLinuxBridge(bridge) != "":
		return errors.New(notLinuxBridge(bridge))
	case nic.VLAN != "" && !netdev.FiltersVLANs(bridge):
		return fmt.Errorf("has vlan=%s, and the bridge %s does not filter VLANs. Turn on its vlan_filtering, or remove vlan=", nic.VLAN, nic.Bridge)
	}
	return nil
}

// notLinuxBridge returns what is wrong with a NIC on a device, or on none, as a phrase that follows the NIC's name. For a Linux bridge it returns nothing.
func notLinuxBridge(device netlink.Link) string {
	switch {
	case device == nil:
		return xlcfg.NotBridged
	case device.Type() == "openvswitch":
		return fmt.Sprintf("is on %s, a bridge of Open vSwitch. Add script=vif-openvswitch, or make that the default in xl.conf", device.Attrs().Name)
	case device.Type() != "bridge":
		return fmt.Sprintf("is on %s, which is not a Linux bridge. Use one", device.Attrs().Name)
	}
	return ""
}

// kernel is a version of Linux; zero: not known.
type kernel struct{ major, minor int }

// The first versions of Linux with what the daemon uses.
var (
	hypercallBuffers = kernel{4, 18} // /dev/xen/hypercall
	alternativeNames = kernel{5, 5}  // of network devices
)

func (k kernel) String() string { return fmt.Sprintf("%d.%d", k.major, k.minor) }

// before reports whether a version is known, and older than another.
func (k kernel) before(other kernel) bool {
	return k != kernel{} && (k.major < other.major || k.major == other.major && k.minor < other.minor)
}

func runningKernel() kernel {
	var name unix.Utsname
	_ = unix.Uname(&name) // it fails only for a bad address
	return parseKernel(unix.ByteSliceToString(name.Release[:]))
}

// parseKernel reads a release such as 6.1.0-18-amd64.
func parseKernel(release string) (k kernel) {
	if _, err := fmt.Sscanf(release, "%d.%d", &k.major, &k.minor); err != nil {
		return kernel{}
	}
	return k
}

// blameKernel adds to an error of opening the hypervisor that the kernel is too old, if it is. The version alone is no reason to refuse, because
// distributions port features back.
func blameKernel(err error, k kernel) error {
	if !k.before(hypercallBuffers) {
		return err
	}
	return fmt.Errorf("dom0 runs Linux %v, and Holdfast needs %v or later; upgrade the kernel: %w", k, hypercallBuffers, err)
}
