package hostwatch

import (
	"log/slog"
	"net/netip"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/member/cabling"
)

// LinkMTU uses jumbo frames on a replication link while that carries them. See cabling.MTUProber.
type LinkMTU struct {
	Node *node.Node
	Link model.Link
	Log  *slog.Logger
}

// Run returns when the node ends.
func (l LinkMTU) Run() {
	prober := cabling.MTUProber{Host: cabling.Host{Folder: "/etc/network/interfaces.d"}, Link: l.Link.String(), Log: l.Log}
	for l.Node.Tick(cabling.MTUProbeInterval) {
		var members []netip.Addr
		if l.Node.Do(func() { members = l.addresses() }) != nil {
			return
		}
		prober.Check(members)
	}
}

// addresses returns those that the members have on the link. It is for the loop.
func (l LinkMTU) addresses() (all []netip.Addr) {
	for id := range l.Node.Members().All().All() {
		if address, err := netip.ParseAddrPort(l.Node.Member(id).Addresses[l.Link]); err == nil {
			all = append(all, address.Addr())
		}
	}
	return all
}
