package dom0

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/redirect"
	"holdfast/xen/network/vlan"
)

// networkDevices is the folder with the host's network devices.
const networkDevices = "/sys/class/net"

// hostSettings returns the toolstack's settings. It does without a file that it cannot read.
func hostSettings() xlcfg.Config {
	text, _ := os.ReadFile(settingsFile)
	c, _ := xlcfg.Parse(string(text))
	return c
}

// nicsOn returns the NICs of a guest as this host would connect them. devices is the folder with its network devices.
func nicsOn(c xlcfg.Config, devices string) []xlcfg.NIC {
	nics, settings := c.NICs(), hostSettings()
	for i := range nics {
		nics[i] = nics[i].WithDefaults(settings)
		nics[i].Bridge = actualBridge(nics[i].Bridge, devices)
	}
	return nics
}

// actualBridge returns the bridge that Xen's script vif-bridge takes for a name: a bridge ethN stands in for a missing xenbrN.
func actualBridge(name, devices string) string {
	number, is := strings.CutPrefix(name, "xenbr")
	if is && missing(filepath.Join(devices, name)) && !missing(filepath.Join(devices, "eth"+number, "bridge")) {
		return "eth" + number
	}
	return name
}

func nicsOf(definition hypervisor.Definition) ([]xlcfg.NIC, error) {
	c, err := xlcfg.Parse(definition.Config)
	if err != nil {
		return nil, err
	}
	return nicsOn(c, networkDevices), nil
}

// networkOf returns what a NIC is connected to. A vlan= that is not valid, which only an earlier release can have stored, has no effect, as it had then.
func networkOf(nic xlcfg.NIC) redirect.Network {
	vlans, _ := vlan.Parse(nic.VLAN)
	return redirect.Network{Bridge: nic.Bridge, VLANs: vlans}
}

// nicNames returns the names by which Holdfast knows the devices of a NIC: vifN.M, and vifN.M-emu if the NIC is also emulated.
//
// Xen's scripts rename these devices if the NIC has a vifname. They get their first name back as an alternative name, which the kernel accepts wherever
// it takes a name. The devices of plugs and tunnels can then be named after it: a vifname leaves no room for a prefix.
func (d *domain) nicNames(number string) ([]string, error) {
	vifname, err := d.optional(fmt.Sprintf("%s/vif/%s/vifname", d.devices(), number))
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("vif%d.%s", d.number, number)
	if err := restoreName(name, vifname); err != nil {
		return nil, err
	}
	if vifname != "" {
		vifname += emulatedNIC
	}
	switch err := restoreName(name+emulatedNIC, vifname); {
	case err == nil:
		return []string{name, name + emulatedNIC}, nil
	case errors.As(err, &netlink.LinkNotFoundError{}): // only a guest with a device model has it
		return []string{name}, nil
	default:
		return nil, err
	}
}

// restoreName makes sure that a device, which may have been renamed, answers to its first name.
func restoreName(first, renamed string) error {
	_, err := netlink.LinkByName(first)
	if err != nil && renamed != "" {
		var link netlink.Link
		if link, err = netlink.LinkByName(renamed); err == nil {
			if err = netlink.LinkAddAltName(link, first); errors.Is(err, os.ErrExist) {
				err = nil // another goroutine was faster
			}
		}
	}
	if err != nil {
		return fmt.Errorf("network device %s: %w", first, err)
	}
	return nil
}

// joinVLANs puts the NICs of a new, paused domain into their VLANs, and the bridges' trunks too. xl only hands vlan= to the hotplug script, and Xen's own scripts ignore it.
func (d *domain) joinVLANs(definition hypervisor.Definition) error {
	nics, err := nicsOf(definition)
	for _, nic := range nics {
		if vlans := networkOf(nic).VLANs; len(vlans) > 0 {
			err = errors.Join(err, d.setVLANs(nic.ID, vlans))
		}
	}
	return err
}

func (d *domain) setVLANs(nic int, vlans vlan.Set) error {
	names, err := d.nicNames(strconv.Itoa(nic))
	if err != nil {
		return err
	}
	for _, name := range names {
		bridge, _, err := redirect.Home(name)
		if err != nil {
			return err
		}
		if !netdev.FiltersVLANs(bridge) {
			continue // Screen refuses this for new guests
		}
		guestNIC, err := netlink.LinkByName(name)
		if err == nil {
			err = netdev.SetVLANs(guestNIC, vlans)
		}
		if err == nil {
			err = netdev.ExtendTrunk(bridge, vlans)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
