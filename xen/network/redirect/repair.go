package redirect

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"

	"holdfast/xen/base/atomicfile"
	"holdfast/xen/network/netconf"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/openvswitch"
)

// moving keeps a repair from taking a NIC back that is just being redirected. Redirections share it, and a repair never waits for it.
var moving sync.RWMutex

// Repair is the result of Links.Repair.
type Repair struct {
	Attached []string   // the devices that were put back
	Detached []Detached // in the order of their names
	Checked  bool       // the devices could be listed
}

// Detached is a port of a guest, or the end of a tunnel, that leads nowhere.
type Detached struct {
	Names  []string // its name, and the alternative ones
	Tunnel uint32   // the number of the tunnel, or 0
	Cause  string   // a clause
	Advice string   // sentences; empty: it is attached when its bridge is back
}

// Remember has the places of ports kept in a file, which must not outlive the host's boot, and reads what is there. The network's
// configuration below the folder root tells which uplinks were missing from the start. Remember comes right after Watch.
func (l *Links) Remember(file, root string) error {
	l.file, l.root = file, netconf.Root(root)
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var stored history
	if err := json.Unmarshal(text, &stored); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	maps.Copy(l.history.Ports, stored.Ports)
	maps.Copy(l.history.Bridges, stored.Bridges)
	return nil
}

// update changes the history, and stores it.
func (l *Links) update(change func(*history)) error {
	l.mu.Lock()
	change(&l.history)
	text, err := json.Marshal(l.history)
	l.mu.Unlock()
	if err != nil || l.file == "" || bytes.Equal(text, l.stored) {
		return err
	}
	if err = atomicfile.Replace(l.file, text); err == nil {
		l.stored = text
	}
	return err
}

// Repair puts back the uplinks that have returned, and the guests' ports whose bridge was created again. A plug belongs to the device
// and not to its bridge, so it stays in effect throughout. The result is valid even with an error. Repair is for one goroutine at a time.
func (l *Links) Repair() (result Repair, err error) {
	t, err := l.list()
	if err != nil {
		return result, err
	}
	if t.version != l.repaired {
		l.switches.expire()
	}
	l.repaired = t.version
	config, unread := l.switches.get()
	var ports map[string]port
	err = l.update(func(h *history) {
		if unread == nil {
			h.observeSwitch(t, &config)
		}
		ports = maps.Clone(h.Ports)
	})
	r := repairer{links: l, topology: t, config: &config, result: Repair{Checked: true}}
	for _, name := range slices.Sorted(maps.Keys(ports)) {
		switch p := ports[name]; {
		case p.Switch != nil && unread != nil: // the switch is restarting, and keeps its ports
		case p.Uplink:
			if failure := r.uplink(name, p); failure != nil {
				err = errors.Join(err, fmt.Errorf("put %s back on %s: %w", name, p.Bridge, failure))
			}
		case t.byName[name] != nil:
			r.guest(t.byName[name], p)
		}
	}
	return r.result, err
}

// repairer is one pass of Repair.
type repairer struct {
	links *Links
	topology
	config *openvswitch.Config
	result Repair
}

func (r *repairer) uplink(name string, p port) error {
	bridge, device := r.byName[p.Bridge], r.returned(name, p)
	_, onSwitch := r.config.NetworkOf(name)
	switch {
	case bridge == nil || bridge.Attrs().Index != p.BridgeIndex || p.Switch != nil && !onSwitch:
		return nil
	case !onSwitch && !isUp(bridge): // ifupdown is still at work
		return nil
	case p.TakenOff && len(r.uplinks[p.BridgeIndex]) > 0: // it could close a loop
		return nil
	case device == nil:
		return r.createTagged(name, p)
	case onSwitch: // the switch takes the device by itself, but leaves it down
		if err := bringUp(device, p.MTU); err != nil {
			return err
		}
		r.result.Attached = append(r.result.Attached, name)
		return nil
	}
	addresses, err := netlink.AddrList(device, netlink.FAMILY_ALL)
	hasAddress := slices.ContainsFunc(addresses, func(a netlink.Addr) bool { return a.IP.To4() != nil || !a.IP.IsLinkLocalUnicast() })
	if err != nil || hasAddress { // somebody has put it to another use
		return err
	}
	return r.attach(name, p, device, bridge)
}

// createTagged creates a VLAN device again whose NIC has returned. The next pass attaches it.
func (r *repairer) createTagged(name string, p port) error {
	if p.Tagged == nil || r.byName[name] != nil {
		return nil
	}
	nic := r.byName[p.Tagged.NIC]
	if nic == nil || nic.Attrs().Index == p.Tagged.NICIndex {
		return nil
	}
	if err := bringUp(nic, max(p.MTU, nic.Attrs().MTU)); err != nil {
		return err
	}
	attributes := netlink.NewLinkAttrs()
	attributes.Name, attributes.ParentIndex = name, nic.Attrs().Index
	return netlink.LinkAdd(&netlink.Vlan{LinkAttrs: attributes, VlanId: p.Tagged.VLAN})
}

func bringUp(device netlink.Link, mtu int) error {
	if mtu != 0 && mtu != device.Attrs().MTU {
		if err := netlink.LinkSetMTU(device, mtu); err != nil {
			return err
		}
	}
	return netlink.LinkSetUp(device)
}

func (r *repairer) guest(device netlink.Link, p port) {
	a := device.Attrs()
	if cause, advice := r.reconnect(device, p); cause != "" {
		names := append([]string{a.Name}, a.AltNames...)
		r.result.Detached = append(r.result.Detached, Detached{Names: names, Tunnel: tunnelOf(a.Name), Cause: cause, Advice: advice})
	}
}

// reconnect attaches a guest's port if that is due. It returns why the port leads nowhere, or nothing.
func (r *repairer) reconnect(device netlink.Link, p port) (cause, advice string) {
	name, bridge, master := device.Attrs().Name, r.byName[p.Bridge], r.byIndex[device.Attrs().MasterIndex]
	_, onSwitch := r.config.NetworkOf(name)
	const restart = "Restore the bridge as it was, or stop the VM and start it again."
	switch {
	case !isUp(device):
		return "it was set down", fmt.Sprintf("Run ip link set %s up.", name)
	case onSwitch || master != nil && master != bridge:
		return "", ""
	case bridge == nil:
		return "there is no bridge " + p.Bridge, ""
	case netdev.IsLinuxBridge(bridge) && !isUp(bridge): // ifupdown brings it up last, when it filters VLANs
		return "the bridge " + p.Bridge + " is down", fmt.Sprintf("Run ifup %s, or ip link set %[1]s up.", p.Bridge)
	case master != nil && !p.Attaching:
		return "", ""
	case bridge.Attrs().Index == p.BridgeIndex:
		return "it was taken off " + p.Bridge, "Attach it again with its VLANs, or stop the VM and start it again."
	case hasPorts(bridge) == (p.Switch != nil):
		return p.Bridge + " is now another kind of bridge", restart
	case p.OwnVLANs && !netdev.FiltersVLANs(bridge):
		return p.Bridge + " no longer filters VLANs", restart
	case p.Switch != nil && !p.Switch.Unsafe && r.config.Unsafe(p.Bridge) != "":
		return p.Bridge + " would now bypass the network buffer", restart
	}
	if err := r.attach(name, p, device, bridge); err != nil {
		return fmt.Sprintf("it cannot be attached to %s: %v", p.Bridge, err), restart
	}
	return "", ""
}

// attach puts a device in the place of a port, unless it has got another place meanwhile. If it is interrupted, a later pass completes it.
func (r *repairer) attach(name string, p port, device, bridge netlink.Link) error {
	if !p.Uplink {
		if !moving.TryLock() {
			return nil
		}
		defer moving.Unlock()
	}
	device, err := netlink.LinkByIndex(device.Attrs().Index)
	if err != nil {
		return err
	}
	master := device.Attrs().MasterIndex
	if resumed := p.Attaching && master == bridge.Attrs().Index; master != 0 && !resumed {
		return nil
	}
	if s := p.Switch; s != nil {
		err = openvswitch.Restore(name, s.Network, s.Mode, s.ExternalIDs)
		r.links.switches.expire()
	} else {
		err = r.attachToLinux(name, p, device, bridge)
	}
	if err == nil {
		r.result.Attached = append(r.result.Attached, device.Attrs().Name)
	}
	return err
}

func (r *repairer) attachToLinux(name string, p port, device, bridge netlink.Link) error {
	record := func() {
		_ = r.links.update(func(h *history) { // the next pass reports that; the port must not wait for the file
			delete(h.Ports, name)
			h.Ports[device.Attrs().Name], r.links.changed = p, true
		})
	}
	p.Attaching, p.TakenOff = true, false
	record()
	if err := join(device, bridge, p); err != nil {
		return err
	}
	var unconfigured error
	if p.Uplink {
		if config := r.links.root.Interfaces()[p.Bridge]; config != nil && p.Index == 0 {
			unconfigured = config.ConfigurePort(name)
			if config.HasMACOf(name) { // a DHCP server may know the host by it
				unconfigured = errors.Join(unconfigured, netlink.LinkSetHardwareAddr(bridge, device.Attrs().HardwareAddr))
			}
		}
		if err := bringUp(device, p.MTU); err != nil {
			return err
		}
	}
	p.Attaching, p.Index, p.BridgeIndex = false, device.Attrs().Index, bridge.Attrs().Index
	record()
	return unconfigured
}

// join makes a device a port with its VLANs. The kernel first puts it into the default VLAN, where it must not pass a frame, so it is
// dormant meanwhile. Setting it down instead would break the packet sockets on it.
func join(device, bridge netlink.Link, p port) error {
	if err := netdev.SetDormant(device, true); err != nil {
		return err
	}
	if err := netlink.LinkSetMaster(device, bridge); err != nil {
		return errors.Join(err, netdev.SetDormant(device, false))
	}
	var err error
	if p.Isolated {
		err = netlink.LinkSetIsolated(device, true)
	}
	if p.OwnVLANs && err == nil {
		err = netdev.SetVLANs(device, p.VLANs.set())
	}
	if err != nil {
		return errors.Join(err, netlink.LinkSetNoMaster(device), netdev.SetDormant(device, false))
	}
	return netdev.SetDormant(device, false)
}
