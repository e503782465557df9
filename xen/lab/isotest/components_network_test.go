package isotest

import (
	"fmt"
	"net"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/fullsize"
)

const (
	linkDown         = "LINK_DOWN"
	guestNetworkDown = "GUEST_NETWORK_DOWN"
)

// switchRestarts takes the carrier from both hosts. When that is back, the ports still forward nothing for a while.
func switchRestarts(r *trial) {
	r.drop("bridge", r.first.sent(), r.first.received(), r.second.sent(), r.second.received())
	for _, state := range []string{"off", "on"} {
		r.first.change(r.T, "set_link "+uplink.id()+" "+state)
		r.second.change(r.T, "set_link "+uplink.id()+" "+state)
		r.site.awaitStatus(r.T, "the witness is cut off", func(p poolStatus) bool { return !p.Majority })
	}
	r.first.shell(r.T, "until holdfast status --json | grep -q "+guestNetworkDown+"; do sleep 1; done")
	r.repair()
	r.expectNoAction()
}

// expectFullSizePackets checks that the guests of a host receive and send them. The clients' requests are too small to show that.
func (r *trial) expectFullSizePackets(host *server) {
	r.Helper()
	hosted := []guest{lin}
	if host == r.first {
		hosted = []guest{win, db}
	}
	for _, g := range hosted {
		var conn net.Conn
		// An emulated guest can take longer to answer ARP than Linux waits.
		eventually(r.T, g.name+" accepts a connection", func() (bool, any) {
			var err error
			conn, err = g.dialPort(r.Context(), fullsize.Port)
			return err == nil, err
		})
		defer conn.Close()
		began := time.Now()
		require.NoError(r, conn.SetDeadline(began.Add(reactionLimit)))
		require.NoError(r, fullsize.Check(conn.(*net.TCPConn)), "full-size packets of %s", g.name)
		r.Logf("%s receives and sends full-size packets (%.0f s)", g.name, time.Since(began).Seconds())
	}
}

// requireStandardMTU makes sure that a guest's full-size packet does not fit into one packet of the tunnel. Holdfast leaves the MTU
// alone on links that it has not configured itself.
func (r *trial) requireStandardMTU() {
	for _, host := range []*server{r.first, r.second} {
		links := host.run(r.T, "ip -oneline link")
		for _, link := range []nic{linkA1, linkA2} {
			require.Regexp(r, " mtu 1500 .* "+host.mac(int(link)), links)
		}
	}
}

// expectBypass checks that the guests stay where they are and serve, although a host is cut off from the switch.
func (r *trial) expectBypass(cutOff, other *server) {
	r.expectService()
	r.expectToDo(toDo{Code: guestNetworkDown, Member: cutOff.name}, other)
	r.expectFullSizePackets(cutOff)
	r.repair()
	r.expectOn(r.first, db)
}

func uplinkFails(r *trial) {
	r.pullCable(r.second, uplink)
	r.expectBypass(r.second, r.first)
}

func uplinkHangs(r *trial) {
	r.requireStandardMTU()
	r.drop("bridge", r.first.sent(), r.first.received())
	r.expectBypass(r.first, r.second)
}

func uplinkOnlyReceives(r *trial) {
	r.drop("bridge", r.second.sent())
	r.expectBypass(r.second, r.first)
}

func uplinkVanishes(r *trial) {
	r.unplug(r.first, uplink)
	r.expectBypass(r.first, r.second)
	require.NotContains(r, r.site.holdfast(r.T, r.listEvents()), "fail over", "the other host has reached it all the time")
}

// loseVLAN takes the VLAN of lin from a host's port on the switch.
func (r *trial) loseVLAN(host *server) {
	tagged := fmt.Sprint(" vlan id ", guestVLAN)
	r.drop("bridge", host.sent()+tagged, host.received()+tagged)
	r.expectToDo(toDo{Code: guestNetworkDown, Text: fmt.Sprint("VLAN ", guestVLAN)}, host)
	r.expectService()
}

func vlanMissingOnSecondary(r *trial) {
	r.loseVLAN(r.first)
	r.repair()
	r.expectNoAction()
}

func vlanMissingOnPrimary(r *trial) {
	r.loseVLAN(r.second)
	r.expectFullSizePackets(r.second)
	r.repair()
}

// guestPortIsDetached does what an administrator may do on purpose, so the pool only reports it.
func guestPortIsDetached(r *trial) {
	const setPort = "ip link set vif$(xl domid win).0-emu "
	r.first.run(r.T, setPort+"nomaster")
	r.onRepair(func() { r.first.run(r.T, setPort+"master xenbr0") })
	r.expectToDo(toDo{Code: "GUEST_PORT_DETACHED", VM: win.name})
	r.repair()
}

// networkingRestarts spares link a2. An emulated restart can keep all paths down for longer than the failure detection, and the guests
// then rightly fail over.
func networkingRestarts(r *trial) {
	const spareLink = "echo EXCLUDE_INTERFACES=$(ip -br address show to 10.77.2.0/24 | cut -d' ' -f1) >>/etc/default/networking"
	for _, host := range []*server{r.first, r.second} {
		r.onRepair(func() { host.run(r.T, "sed -i /^EXCLUDE_INTERFACES/d /etc/default/networking; sync") })
		host.run(r.T, spareLink+"; systemctl restart networking")
		r.repair()
	}
}

func (r *trial) expectLinksDown(names ...string) {
	for _, name := range names {
		r.expectToDo(toDo{Code: linkDown, Text: name}, r.first, r.second)
	}
	r.expectService()
	r.repair()
	require.Contains(r, r.site.holdfast(r.T, r.listEvents()), `"link-down"`)
	r.expectNoAction()
}

func linkFails(r *trial) {
	r.pullCable(r.first, linkA1)
	r.expectLinksDown("a1")
}

// linksHang has each link lose one direction, which leaves the management network for replication.
func linksHang(r *trial) {
	r.drop("ip", fmt.Sprintf("udp dport { %d, %d }", linkA1.udpPort(r.first.number), linkA2.udpPort(r.second.number)))
	r.expectLinksDown("a1", "a2")
}

func linkVanishes(r *trial) {
	r.unplug(r.second, linkA1)
	r.expectLinksDown("a1")
}

// managementHangs drops a host's own packets, and passes those of its guests.
func managementHangs(r *trial) {
	r.drop("bridge", "ip saddr "+r.first.address(), "ip daddr "+r.first.address())
	r.expectToDo(toDo{Code: linkDown, Text: "mgmt"}, r.second)
	r.expectService()
	r.repair()
	r.expectNoAction()
}
