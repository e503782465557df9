package redirect

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/probewire"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/network/vlan"
	"holdfast/xen/testbed/netns"
	"holdfast/xen/testbed/ovstest"
)

// probingHost is a namespace with a real wire. The test gives it its rounds.
type probingHost struct {
	*netprobe.Prober
	wire  netprobe.Wire
	enter func(func())
	pool  netprobe.Pool
}

type probingPair struct {
	t    *testing.T
	a, b *probingHost
}

func startProbing(t *testing.T, a, b func(func()), nics ...probewire.NIC) *probingPair {
	start := func(id, partner model.NodeID, enter func(func())) *probingHost {
		h := &probingHost{enter: enter, pool: netprobe.Pool{
			Period: 5 * time.Second, Heard: model.Nodes(partner), VMs: map[model.VMID]netprobe.VM{1: {Partner: partner, Redirectable: id == 1}},
		}}
		enter(func() {
			links := Watch()
			t.Cleanup(links.Close)
			h.wire = links.OpenWire(func(hypervisor.Definition) []probewire.NIC { return nics })
			h.wire.Configure([]netprobe.Guest{{VM: 1}}, netip.MustParseAddr("10.9.0.1"))
		})
		t.Cleanup(h.wire.Close)
		h.Prober = netprobe.New(id, netprobe.Key{byte(id)}, h.wire)
		return h
	}
	return &probingPair{t: t, a: start(1, 2, a), b: start(2, 1, b)}
}

// round returns a's verdict on the first network.
func (p *probingPair) round() netprobe.Verdict {
	p.a.enter(func() { p.a.Round(p.a.pool) })
	p.b.enter(func() { p.b.Round(p.b.pool) })
	view, _ := p.b.View(1)
	p.a.Compare(2, view)
	view, _ = p.a.View(2)
	p.b.Compare(1, view)
	return view.Networks[0].Verdict
}

func (p *probingPair) await(want netprobe.Verdict, why string) {
	p.t.Helper()
	for deadline := time.Now().Add(time.Minute); p.round() != want; time.Sleep(20 * time.Millisecond) {
		require.True(p.t, time.Now().Before(deadline), "%s: a finds %v, and b %v", why, p.a.Findings(), p.b.Findings())
	}
}

// cableToSwitch gives each namespace hf-pNAME an eth0, whose other end is the port to-NAME in hf-pswitch.
const cableToSwitch = `
cable() { ip -n hf-pswitch link add to-$1 up type veth peer name eth0 netns hf-p$1; ip -n hf-p$1 link set eth0 up; }
`

// dropAtSwitch has a port lose frames and keep its carrier. The switch needs a device called void.
func dropAtSwitch(t *testing.T, host, directions string) (undo func()) {
	netns.Sh(t, fmt.Sprintf(`tc -n hf-pswitch qdisc add dev to-%s clsact
for d in %s; do tc -n hf-pswitch filter add dev to-%[1]s $d protocol all u32 match u32 0 0 action mirred egress redirect dev void; done`,
		host, directions))
	return func() { netns.Sh(t, "tc -n hf-pswitch qdisc del dev to-"+host+" clsact") }
}

// speak has the client broadcast an ARP request.
func speak(client func(func())) { client(func() { pings("10.9.30.99") }) }

func TestProbesOnLinuxBridges(t *testing.T) {
	netns.Need(t)
	a, b, client := netns.Host(t, "hf-pa"), netns.Host(t, "hf-pb"), netns.Host(t, "hf-pclient")
	netns.Host(t, "hf-pswitch")
	netns.Host(t, "hf-pguest")
	netns.Sh(t, cableToSwitch+`
ip -n hf-pswitch link add name sw up type bridge; ip -n hf-pswitch link add name void up type bridge
for h in a b client; do cable $h; ip -n hf-pswitch link set to-$h master sw; done
ip -n hf-pa link add alink type veth peer name alink netns hf-pb
for h in a b; do
	for bridge in xenbr0 private; do ip -n hf-p$h link add name $bridge up type bridge; done
	ip -n hf-p$h link set eth0 master xenbr0; ip -n hf-p$h link set alink up
done
ip -n hf-pa link add vif7.0 address fe:ff:ff:ff:ff:ff up master xenbr0 type veth peer name eth0 netns hf-pguest
ip -n hf-pa address add 10.9.0.1/24 dev xenbr0
ip -n hf-pa address add 10.9.1.1/24 dev alink; ip -n hf-pb address add 10.9.1.2/24 dev alink
ip -n hf-pguest address add 10.9.30.1/24 dev eth0; ip -n hf-pguest link set eth0 up
ip -n hf-pclient address add 10.9.30.2/24 dev eth0`)
	p := startProbing(t, a, b, probewire.NIC{Bridge: "xenbr0"}, probewire.NIC{Number: 1, Bridge: "private"})
	p.await(netprobe.Works, "at first")
	var shared []bool
	for _, h := range []*probingHost{p.a, p.b} {
		h.enter(func() { shared = append(shared, h.wire.Networks()[0].SharesManagement) })
	}
	require.Equal(t, []bool{true, false}, shared)

	drop := func(host, directions string) (repair func()) {
		undo := dropAtSwitch(t, host, directions)
		return func() {
			undo()
			p.await(netprobe.Works, "after the repair")
			require.Empty(t, slices.Concat(p.a.Findings(), p.b.Findings()))
		}
	}
	repair := drop("a", "ingress egress")
	p.await(netprobe.Undecided, "on a quiet network")
	repair()

	id := netprobe.NetworkID{Bridge: "xenbr0"}
	for range 20_000 {
		p.b.wire.Send(id, func(source netprobe.MAC) []byte {
			return slices.Concat(netprobe.Broadcast[:], source[:], []byte{0x88, 0xb5, 47: 0})
		})
	}
	overrun := p.a.wire.Receive(func(netprobe.Arrival) {})
	require.Equal(t, []netprobe.NetworkID{id}, overrun, "a full socket is not taken for lost probes")
	for range 10 {
		require.Equal(t, netprobe.Works, p.round())
	}

	speak(client)
	for _, directions := range []string{"ingress", "egress", "ingress egress"} {
		for host, want := range map[string]netprobe.Verdict{"a": netprobe.CutOff, "b": netprobe.PartnerCutOff} {
			repair = drop(host, directions)
			p.await(want, directions+" of "+host)
			repair()
		}
	}

	repair = drop("a", "ingress egress")
	p.await(netprobe.CutOff, "before the redirection")
	there := tunnel.Tunnel{Number: 7 << 4, Here: net.IPv4(10, 9, 1, 2), There: net.IPv4(10, 9, 1, 1)}
	var carryErr, leadErr error
	b(func() { carryErr = Carry("xenbr0", there) })
	a(func() {
		leadErr = Lead("vif7.0", tunnel.Tunnel{Number: there.Number, Here: there.There, There: there.Here})
	})
	require.NoError(t, carryErr)
	require.NoError(t, leadErr)
	require.Eventually(t, func() (reached bool) {
		client(func() { reached = pings("10.9.30.1") })
		return reached
	}, time.Minute, 10*time.Millisecond)
	for range 50 {
		require.Equal(t, netprobe.CutOff, p.round(), "the tunnel is no uplink")
		require.True(t, p.a.Bypass())
	}
	repair()

	for fault, undo := range map[string]string{
		"ip -n hf-pa link set eth0 down": "ip -n hf-pa link set eth0 up",
		"ip -n hf-pa link del eth0":      "cable a; ip -n hf-pswitch link set to-a master sw; ip -n hf-pa link set eth0 master xenbr0",
	} {
		netns.Sh(t, fault)
		p.await(netprobe.CutOff, fault)
		netns.Sh(t, cableToSwitch+undo)
		p.await(netprobe.Works, undo)
	}
}

// startVLANSwitch connects a through a trunk, b through a trunk that lacks VLAN 30, and a client in that VLAN.
func startVLANSwitch(t *testing.T) (sw *ovstest.Host, client func(func())) {
	sw, client = ovstest.Start(t, "hf-pswitch"), netns.Host(t, "hf-pclient")
	netns.Sh(t, cableToSwitch+"cable a; cable b; cable client; ip -n hf-pclient address add 10.9.30.2/24 dev eth0")
	sw.AddBridge("sw")
	sw.Sh("ovs-vsctl add-port sw to-a trunks=30,31 -- add-port sw to-b trunks=31 -- add-port sw to-client tag=30")
	return sw, client
}

func (p *probingPair) findMissingVLAN(sw *ovstest.Host, client func(func())) {
	p.round()
	speak(client)
	p.await(netprobe.PartnerCutOff, "b's port lacks the VLAN")
	require.Equal(p.t, netprobe.NetworkID{Bridge: "br0", VLAN: 30}, p.b.Findings()[0].Network)
	sw.Sh("ovs-vsctl set Port to-b trunks=30,31")
	p.await(netprobe.Works, "it has been added")
}

func TestProbesOnOpenVSwitch(t *testing.T) {
	a, b := ovstest.Start(t, "hf-pa"), ovstest.Start(t, "hf-pb")
	sw, client := startVLANSwitch(t)
	sw.Sh("ip link add spare up type veth peer name eth1 netns hf-pa; ovs-vsctl add-port sw spare trunks=30,31")
	a.AddBridge("br0")
	a.Sh(`ip link set eth1 up; ip address add 10.9.0.1/24 dev br0
ovs-vsctl add-bond br0 bond0 eth0 eth1 other_config:bond-primary=eth0
ovs-vsctl --timeout=60 wait-until Port bond0 bond_active_slave=\"$(cat /sys/class/net/eth0/address)\"`)
	b.AddBridge("br0")
	b.AddBridge("outer")
	b.Sh(`ovs-vsctl add-port outer eth0 -- add-port br0 out -- add-port outer in \
	-- set Interface out type=patch options:peer=in -- set Interface in type=patch options:peer=out`)
	enter := func(h *ovstest.Host) func(func()) {
		return func(do func()) { h.Do(func() error { do(); return nil }) }
	}
	p := startProbing(t, enter(a), enter(b), probewire.NIC{Bridge: "br0.30"}, probewire.NIC{Number: 1, Bridge: "br0:31"})
	p.findMissingVLAN(sw, client)
	var networks []netprobe.Network
	p.a.enter(func() { networks = p.a.wire.Networks() })
	require.True(t, networks[0].SharesManagement)
	require.NotContains(t, sw.Sh("ovs-appctl fdb/show sw"), a.Sh("cat /sys/class/net/eth0/address"), "the bridge may use that on eth1")

	sw.Sh("ovs-vsctl set Port to-a trunks=31")
	p.await(netprobe.CutOff, "the bond's standby member does not help the guests")
	sw.Sh("ip link set to-a down")
	p.await(netprobe.Works, "until the bond fails over")
}

func TestProbesOnBridgesThatFilterVLANs(t *testing.T) {
	netns.Need(t)
	a, b := netns.Host(t, "hf-pa"), netns.Host(t, "hf-pb")
	for _, host := range []string{"hf-pa", "hf-pb"} {
		if exec.Command("ip", "-n", host, "link", "add", "name", "br0", "up", "type", "bridge", "vlan_filtering", "1").Run() != nil {
			netns.Unsupported(t, "this kernel's bridges cannot filter VLANs")
		}
	}
	sw, client := startVLANSwitch(t)
	netns.Sh(t, "for h in a b; do ip -n hf-p$h link set eth0 master br0; bridge -n hf-p$h vlan add dev eth0 vid 30-31; done")
	startProbing(t, a, b, probewire.NIC{Bridge: "br0", VLANs: vlan.Access(30)}).findMissingVLAN(sw, client)
}
