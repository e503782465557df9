package redirect

import (
	"errors"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"holdfast/xen/network/netdev"
	"holdfast/xen/network/openvswitch"
	"holdfast/xen/network/tunnel"
)

// switchOf returns the own device of the Open vSwitch bridge of which a NIC is a port, or nil. The kernel cannot tell, because all
// those bridges share one datapath.
func switchOf(nic netlink.Link) (netlink.Link, error) {
	config, err := openvswitch.Read()
	if err != nil {
		return nil, err
	}
	if network, found := config.NetworkOf(nic.Attrs().Name); found {
		return netlink.LinkByName(network.Bridge)
	}
	return nil, nil
}

// resume gives a NIC back to Open vSwitch. It also completes an earlier attempt.
func resume(nic, ownBridge netlink.Link) error {
	if nic.Attrs().MasterIndex == ownBridge.Attrs().Index {
		if err := netlink.LinkSetNoMaster(nic); err != nil {
			return err
		}
	}
	return openvswitch.Resume(nic.Attrs().Name)
}

// carryOnSwitch makes the end of a tunnel a port of Open vSwitch, with the VLANs that the NIC has there.
func carryOnSwitch(name string, t tunnel.Tunnel) error {
	config, err := openvswitch.Read()
	if err != nil {
		return err
	}
	network, found := config.Network(name)
	if !found {
		return errors.New("there is no such bridge")
	}
	bridge, err := netlink.LinkByName(network.Bridge)
	if err == nil {
		_, _, err = t.Open(carried(t.Number), bridge)
	}
	if err != nil {
		return err
	}
	return openvswitch.Attach(carried(t.Number), network)
}

// switchMaxAge is how long a change to the uplinks of Open vSwitch can go unnoticed. Their carriers come from the kernel, at once.
const switchMaxAge = 10 * time.Second

// switchCache has the last configuration that Open vSwitch gave, so that its restart changes no verdict.
type switchCache struct {
	mu     sync.Mutex
	config openvswitch.Config
	err    error
	readAt time.Time
}

func (s *switchCache) get() (openvswitch.Config, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.readAt) > switchMaxAge {
		var config *openvswitch.Config
		if config, s.err = openvswitch.Read(); s.err == nil {
			s.config = *config
		}
		s.readAt = time.Now()
	}
	return s.config, s.err
}

// expire makes the next get ask the switch.
func (s *switchCache) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readAt = time.Time{}
}

// CheckSwitch returns an error if Open vSwitch has ports, and its daemon does not answer. It then forwards no new connection. Probes
// cannot show that, because they start at the uplinks.
func (l *Links) CheckSwitch() error {
	if len(l.Switch().AllDevices()) == 0 {
		return nil
	}
	return openvswitch.Ping()
}

// Switch returns the configuration of Open vSwitch that Repair has gone by, or a newer one.
func (l *Links) Switch() *openvswitch.Config {
	config, _ := l.switches.get() // the last one: it cannot change while the database has stopped
	return &config
}

// switchUplinks is bridgeUplinks for a network of Open vSwitch. Each member of a bond counts as one.
func (t topology) switchUplinks(config *openvswitch.Config, n openvswitch.Network) (byVLAN []uplinkSet) {
	for _, vlan := range n.VLANs() {
		var u uplinkSet
		for _, name := range config.Devices(n.Bridge, vlan) {
			switch link := t.byName[name]; {
			case link != nil && netdev.IsUplink(link):
				u.present = append(u.present, link)
			case link == nil && isSwitchUplink(config, name):
				u.missing = append(u.missing, name)
			}
		}
		byVLAN = append(byVLAN, u)
	}
	return byVLAN
}

// isSwitchUplink is netdev.IsUplink for a port without a device. Guests leave such ports behind when their host crashes.
func isSwitchUplink(config *openvswitch.Config, name string) bool {
	return hasUplinkName(name) && config.ExternalIDs(name)["attached-mac"] == ""
}
