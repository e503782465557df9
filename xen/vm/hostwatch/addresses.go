package hostwatch

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"holdfast/xen/member/cabling"
	"holdfast/xen/network/netconf"
	"holdfast/xen/network/redirect"
)

// Addresses gives a member's addresses back to NICs that were missing at boot, or have vanished and returned.
type Addresses struct {
	Root netconf.Root
	Own  []string // host:port for each link, or empty
	Log  *slog.Logger

	used map[int]bool // by their indexes, the NICs that have been up
}

// settleTime lets udev rename a new NIC, and ifupdown configure it if the host is booting.
const settleTime = 2 * time.Second

// Run sleeps until a network device changes, and returns when ctx ends.
func (a *Addresses) Run(ctx context.Context) {
	links := redirect.Watch()
	defer links.Close()
	for {
		changed := links.Next()
		select {
		case <-time.After(settleTime):
		case <-ctx.Done():
			return
		}
		a.restore(ctx)
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (a *Addresses) restore(ctx context.Context) {
	if a.used == nil {
		a.used = map[int]bool{}
	}
	for _, config := range a.appeared(a.missing()) {
		a.Log.Info("configuring a NIC that has appeared", "nic", config.Name)
		if err := a.Root.BringUp(ctx, config.Name); err != nil {
			a.Log.Error("cannot configure a NIC", "nic", config.Name, "error", err)
		}
	}
	a.appeared(nil) // only to note which are up now; the others are tried again when a device changes
	cabled := cabling.Host{Folder: filepath.Join(string(a.Root), "etc/network/interfaces.d")}
	if err := cabled.PinNames(filepath.Join(string(a.Root), "etc/systemd/network")); err != nil {
		a.Log.Warn("the NICs of the replication links may be renamed at the next boot", "error", err)
	}
}

// appeared returns the interfaces with a missing address whose NIC exists, and was never used. Several VLANs may share one NIC.
func (a *Addresses) appeared(missing []netip.Addr) (found []*netconf.Interface) {
	for _, config := range a.Root.Interfaces() {
		device, err := netlink.LinkByName(config.NIC())
		if err != nil || !config.Auto || config.Hotplug || len(config.Ports()) > 0 {
			continue
		}
		nic := device.Attrs()
		// The counter tells a NIC that was taken down before this daemon started.
		hasSent := nic.Statistics != nil && nic.Statistics.TxPackets > 0
		if nic.Flags&net.FlagUp != 0 || nic.MasterIndex != 0 || hasSent {
			a.used[nic.Index] = true
		}
		needed := slices.ContainsFunc(missing, config.HasAddress) || config.DHCP && len(missing) > 0
		if needed && !a.used[nic.Index] {
			found = append(found, config)
		}
	}
	return found
}

// missing returns the member's addresses that no device has.
func (a *Addresses) missing() (addresses []netip.Addr) {
	present, _ := netlink.AddrList(nil, netlink.FAMILY_ALL) // no harm comes of a short list: only unused NICs are touched
	for _, text := range a.Own {
		own, err := netip.ParseAddrPort(text)
		isOwn := func(address netlink.Addr) bool { return address.IP.Equal(own.Addr().AsSlice()) }
		if err == nil && !own.Addr().IsLoopback() && !slices.ContainsFunc(present, isOwn) {
			addresses = append(addresses, own.Addr())
		}
	}
	return addresses
}
