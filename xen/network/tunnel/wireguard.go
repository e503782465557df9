package tunnel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"holdfast/xen/hypervisor"
)

const (
	// Device is the name of a host's WireGuard device.
	Device = "holdfast-wg"
	// deviceMTU exceeds every guest's, because VXLAN would drop what does not fit.
	deviceMTU = 65000
)

// Host is the WireGuard device below a host's tunnels. It implements hypervisor.WireGuard. The zero value is ready for use.
//
// The private key exists only in the kernel. So it outlives the daemon, as the tunnels do, and each boot has a new one.
type Host struct {
	mu      sync.Mutex
	answers net.PacketConn // of probes; nil: not open
	index   int            // of the device on which that listens
}

// Open implements hypervisor.WireGuard.
func (h *Host) Open(self netip.Addr) (hypervisor.TunnelKey, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	device, err := addDevice()
	if err != nil {
		return hypervisor.TunnelKey{}, fmt.Errorf("add %s (module wireguard): %w", Device, err)
	}
	partners, err := partnersOn(device.Attrs().Index) // now, so that a host which cannot filter has its to-do before a NIC fails
	if err != nil {
		return hypervisor.TunnelKey{}, fmt.Errorf("filter the packets on %s: %w", Device, err)
	}
	defer partners.Close()
	key, err := setKeyAndPort()
	if err != nil {
		return key, fmt.Errorf("configure %s: %w", Device, err)
	}
	if err := netlink.LinkSetUp(device); err != nil {
		return key, fmt.Errorf("have %s listen on UDP port %d: %w", Device, hypervisor.TunnelPort, err)
	}
	if err := setAddress(device, self); err != nil {
		return key, fmt.Errorf("give %s its address (the kernel needs IPv6): %w", Device, err)
	}
	return key, h.answerProbes(device.Attrs().Index)
}

func addDevice() (netlink.Link, error) {
	attributes := netlink.NewLinkAttrs()
	attributes.Name, attributes.MTU = Device, deviceMTU
	if err := netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attributes}); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, err
	}
	return netlink.LinkByName(Device)
}

// setKeyAndPort returns the public key. The device keeps a key that it has.
func setKeyAndPort() (public hypervisor.TunnelKey, err error) {
	err = configure(func(present *wgtypes.Device) (config wgtypes.Config, err error) {
		private := present.PrivateKey
		if private == (wgtypes.Key{}) {
			private, err = wgtypes.GeneratePrivateKey()
		}
		public = hypervisor.TunnelKey(private.PublicKey())
		return wgtypes.Config{PrivateKey: &private, ListenPort: new(hypervisor.TunnelPort)}, err
	})
	return public, err
}

// setAddress makes an address the only one of the device. Another is left if the host has joined a pool with a new identity.
func setAddress(device netlink.Link, self netip.Addr) error {
	if err := disableIPv6(Device, "0"); err != nil { // hardened hosts disable it for new devices
		return err
	}
	present, err := netlink.AddrList(device, netlink.FAMILY_V6)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // other devices change meanwhile, which does not matter here
		return err
	}
	for _, address := range present {
		if !address.IP.Equal(self.AsSlice()) {
			if err := netlink.AddrDel(device, &address); err != nil {
				return err
			}
		}
	}
	return netlink.AddrReplace(device, &netlink.Addr{IPNet: &net.IPNet{IP: self.AsSlice(), Mask: net.CIDRMask(64, 128)}, Flags: unix.IFA_F_NODAD})
}

// SetPeers implements hypervisor.WireGuard.
func (h *Host) SetPeers(peers []hypervisor.TunnelPeer) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := configure(func(present *wgtypes.Device) (wgtypes.Config, error) {
		return wgtypes.Config{Peers: peerChanges(present.Peers, peers)}, nil
	})
	if err != nil {
		return fmt.Errorf("set the peers of %s: %w", Device, err)
	}
	return nil
}

// peerChanges leaves the peers that stay in place, because replacing one would end its session.
func peerChanges(present []wgtypes.Peer, wanted []hypervisor.TunnelPeer) (changes []wgtypes.PeerConfig) {
	for _, old := range present {
		stays := slices.ContainsFunc(wanted, func(p hypervisor.TunnelPeer) bool {
			hasAddress := len(old.AllowedIPs) == 1 && old.AllowedIPs[0].IP.Equal(p.Address.AsSlice())
			return hasAddress && (p.Key.IsZero() || wgtypes.Key(p.Key) == old.PublicKey)
		})
		if !stays {
			changes = append(changes, wgtypes.PeerConfig{PublicKey: old.PublicKey, Remove: true})
		}
	}
	for _, p := range wanted {
		if p.Key.IsZero() {
			continue
		}
		change := wgtypes.PeerConfig{PublicKey: wgtypes.Key(p.Key), AllowedIPs: []net.IPNet{{IP: p.Address.AsSlice(), Mask: net.CIDRMask(128, 128)}}}
		if p.Endpoint.IsValid() {
			change.Endpoint = net.UDPAddrFromAddrPort(netip.AddrPortFrom(p.Endpoint, hypervisor.TunnelPort))
		}
		changes = append(changes, change)
	}
	return changes
}

// configure applies the changes that a function derives from the device's present state.
func configure(changes func(present *wgtypes.Device) (wgtypes.Config, error)) error {
	client, err := wgctrl.New()
	if err != nil {
		return err
	}
	defer client.Close()
	present, err := client.Device(Device)
	if err != nil {
		return err
	}
	config, err := changes(present)
	if err != nil {
		return err
	}
	return client.ConfigureDevice(Device, config)
}

// Close stops answering probes. The device and its tunnels stay.
func (h *Host) Close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stopAnswering()
}
