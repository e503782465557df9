package detour

import (
	"errors"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"holdfast/xen/internal/base/openvswitch"
	"holdfast/xen/netdev"
	"holdfast/xen/tunnel"
)

// switchOf returns the own device of the Open vSwitch bridge of which a card is a port, or nil. The kernel cannot tell, because all
// those bridges share one datapath.
func switchOf(card netlink.Link) (netlink.Link, error) {
	config, err := openvswitch.Read()
	if err != nil {
		return nil, err
	}
	if network, found := config.NetworkOf(card.Attrs().Name); found {
		return netlink.LinkByName(network.Bridge)
	}
	return nil, nil
}

// resume gives a card back to Open vSwitch. It also completes an earlier attempt.
func resume(card, detour netlink.Link) error {
	if card.Attrs().MasterIndex == detour.Attrs().Index {
		if err := netlink.LinkSetNoMaster(card); err != nil {
			return err
		}
	}
	return openvswitch.Resume(card.Attrs().Name)
}

// carryOnSwitch makes the end of a tunnel a port of Open vSwitch, with the VLANs that the card has there.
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

// switchWorks is works for a network of Open vSwitch. One member of a bond is enough.
func (t topology) switchWorks(config *openvswitch.Config, n openvswitch.Network) bool {
	for _, vlan := range n.VLANs() {
		var uplinks []netlink.Link
		for _, name := range config.Devices(n.Bridge, vlan) {
			if link := t.byName[name]; link != nil && netdev.IsUplink(link) {
				uplinks = append(uplinks, link)
			}
		}
		if !t.anyUp(uplinks) {
			return false
		}
	}
	return true
}
