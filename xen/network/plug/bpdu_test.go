package plug

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/redirect"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
)

const (
	ieeeBPDU, ciscoBPDU = "01:80:c2:00:00:00", "01:00:0c:cc:cc:cd"
	ciscoDiscovery      = "01:00:0c:cc:cc:cc" // one bit from ciscoBPDU
	broadcast           = "ff:ff:ff:ff:ff:ff"
)

var bridgingGuest = net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 7}

// llcFrame returns a frame with a length in place of its EtherType, as BPDUs have.
func llcFrame(t *testing.T, destination string) []byte {
	address, err := net.ParseMAC(destination)
	require.NoError(t, err)
	frame := make([]byte, 60)
	copy(frame, address)
	copy(frame[6:], bridgingGuest)
	copy(frame[12:], []byte{0, 38, 0x42, 0x42, 0x03})
	return frame
}

// switchPorts is two hosts, of which a has a guest. Each has an uplink, whose other end stands for the port of a switch.
type switchPorts struct {
	*testing.T
	a, b  func(func())
	guest int // a packet socket, like the next two
	portA int
	portB int
}

func newSwitchPorts(t *testing.T) *switchPorts {
	netns.Need(t)
	s := &switchPorts{T: t, a: netns.Host(t, "hf-bpdu-a"), b: netns.Host(t, "hf-bpdu-b")}
	netns.Sh(t, `
for host in a b; do
	ip="ip -n hf-bpdu-$host"
	$ip link add name xenbr0 up type bridge stp_state 0
	$ip link add lan up master xenbr0 type veth peer name port
	$ip link set port up
done
ip -n hf-bpdu-a link add vif7.0 up master xenbr0 type veth peer name guest
ip -n hf-bpdu-a link set guest up
ip -n hf-bpdu-a link add alink up type veth peer name alink netns hf-bpdu-b
ip -n hf-bpdu-b link set alink up
ip -n hf-bpdu-a address add 10.9.1.1/24 dev alink
ip -n hf-bpdu-b address add 10.9.1.2/24 dev alink`)
	s.a(func() { s.guest, s.portA = packetSocket(t, "guest"), packetSocket(t, "port") })
	s.b(func() { s.portB = packetSocket(t, "port") })
	return s
}

// packetSocket returns one that sends on a device, and receives all its frames.
func packetSocket(t *testing.T, device string) int {
	link, err := netlink.LinkByName(device)
	require.NoError(t, err)
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = unix.Close(socket) })
	require.NoError(t, unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_ALL << 8, Ifindex: link.Attrs().Index}))
	return socket
}

// redirect leads the guest's traffic through b.
func (s *switchPorts) redirect() {
	a, b := net.IPv4(10, 9, 1, 1), net.IPv4(10, 9, 1, 2)
	s.b(func() { require.NoError(s, redirect.Carry("xenbr0", tunnel.Tunnel{Number: 7, Here: b, There: a})) })
	s.a(func() { require.NoError(s, redirect.Lead("vif7.0", tunnel.Tunnel{Number: 7, Here: a, There: b})) })
}

// arriving has the guest send BPDUs with and without a VLAN tag, and other frames. It returns the destinations that reach a port.
// release lets them out of the plug.
//
// The bridges take a moment until they forward, so it tries until the first and the last frame of one round have arrived.
func (s *switchPorts) arriving(port int, release func()) []string {
	const roundAt = 20 // in an untagged frame
	for round := byte(1); round != 0; round++ {
		for _, destination := range []string{broadcast, ieeeBPDU, ciscoBPDU, ciscoDiscovery} {
			frame := llcFrame(s.T, destination)
			frame[roundAt] = round
			s.write(frame)
			if destination == ieeeBPDU || destination == ciscoBPDU {
				s.write(tagged(frame, 30))
			}
		}
		release()
		var got []string
		for frame := s.read(port); frame != nil; frame = s.read(port) {
			if net.HardwareAddr(frame[6:12]).String() == bridgingGuest.String() && frame[roundAt] == round { // the kernel takes tags off
				got = append(got, net.HardwareAddr(frame[:6]).String())
			}
			if len(got) > 1 && got[0] == broadcast && got[len(got)-1] == ciscoDiscovery {
				return got
			}
		}
	}
	s.Fatal("the guest's frames do not reach the switch")
	return nil
}

func (s *switchPorts) write(frame []byte) {
	_, err := unix.Write(s.guest, frame)
	if !errors.Is(err, unix.ENOBUFS) { // the device has no carrier yet
		require.NoError(s, err)
	}
}

// read returns nil if no frame comes for a while.
func (s *switchPorts) read(port int) []byte {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(port), Events: unix.POLLIN}}, 250)
	if n <= 0 && (err == nil || errors.Is(err, unix.EINTR)) {
		return nil
	}
	require.NoError(s, err)
	frame := make([]byte, 128)
	_, err = unix.Read(port, frame)
	require.NoError(s, err)
	return frame
}

var (
	withoutBPDUs = []string{broadcast, ciscoDiscovery}
	withBPDUs    = []string{broadcast, ieeeBPDU, ieeeBPDU, ciscoBPDU, ciscoBPDU, ciscoDiscovery}
)

// onOneCPU keeps the frames that the calling thread sends in their order. That thread must end with the test.
func onOneCPU(t *testing.T) {
	var allowed, one unix.CPUSet
	require.NoError(t, unix.SchedGetaffinity(0, &allowed))
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	require.NoError(t, unix.SchedSetaffinity(0, &one))
}

// This needs only a queue, and so also runs on a kernel without sch_plug and cls_matchall.
func TestBPDUsReachNoUplinkAndNoTunnel(t *testing.T) {
	s := newSwitchPorts(t)
	netns.Sh(t, `
ip -n hf-bpdu-a link add hf7.0 up type ifb
tc -n hf-bpdu-a qdisc add dev hf7.0 clsact
tc -n hf-bpdu-a qdisc add dev vif7.0 clsact
tc -n hf-bpdu-a filter add dev vif7.0 ingress protocol all u32 match u32 0 0 action mirred egress redirect dev hf7.0`)
	s.a(func() {
		onOneCPU(t)
		queue, err := netlink.LinkByName("hf7.0")
		require.NoError(t, err)
		p := &Plug{nic: "vif7.0", queue: queue}
		check := func(port int) {
			for _, drop := range []bool{false, true, true, false} { // the second time is that of a new daemon
				require.NoError(t, p.DropBPDUs(drop))
				want := withBPDUs
				if drop {
					want = withoutBPDUs
				}
				require.Equal(t, want, s.arriving(port, func() {}))
			}
		}
		check(s.portA)
		s.redirect()
		check(s.portB)
	})
}

func TestKernelDropsBPDUsAtEveryLevel(t *testing.T) {
	for name, drop := range map[string]bool{"by default": true, "unless the guest may send them": false} {
		t.Run(name, func(t *testing.T) {
			s, want, supported := newSwitchPorts(t), withBPDUs, true
			if drop {
				want = withoutBPDUs
			}
			s.a(func() {
				onOneCPU(t)
				p, err := Insert("vif7.0", bridgingGuest)
				if supported = err == nil || !strings.Contains(err.Error(), "(module"); !supported {
					return
				}
				require.NoError(t, err)
				require.NoError(t, p.DropBPDUs(drop))
				check := func(port int) {
					require.NoError(t, p.Drop())
					require.Equal(t, want, s.arriving(port, func() { require.NoError(t, errors.Join(p.Mark(), p.Release())) }), "with output commit")
					require.NoError(t, p.Lease(time.Now().Add(time.Hour)))
					require.Equal(t, want, s.arriving(port, func() {}), "under a lease")
					require.NoError(t, p.Pass())
					require.Equal(t, want, s.arriving(port, func() {}), "with an open plug")
				}
				check(s.portA)
				s.redirect()
				check(s.portB)
				p.switching.Wait()
				p.hangUp()
				require.Equal(t, want, s.arriving(s.portB, func() {}), "without a daemon")
			})
			if !supported {
				netns.Unsupported(t, "the kernel lacks a module of the plug")
			}
		})
	}
}

func TestBypassDropsBPDUs(t *testing.T) {
	netns.Need(t) // and so it may load programs
	b, err := newBypass()
	require.NoError(t, err)
	defer b.close()
	require.NoError(t, b.openUntil(time.Now().Add(time.Hour)))
	verdict := func(destination string) netlink.TcAct {
		result, err := b.program.Run(&ebpf.RunOptions{Data: llcFrame(t, destination)})
		require.NoError(t, err)
		return netlink.TcAct(result)
	}
	require.Equal(t, netlink.TC_ACT_OK, verdict(ieeeBPDU))
	b.shared.dropBPDUs.Store(1)
	require.Equal(t, netlink.TC_ACT_SHOT, verdict(ieeeBPDU))
	require.Equal(t, netlink.TC_ACT_SHOT, verdict(ciscoBPDU))
	require.Equal(t, netlink.TC_ACT_OK, verdict(ciscoDiscovery))
}

func TestKernelHoldsOutputWhileTheBPDUFilterChanges(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		marked := w.epoch(p)
		require.NoError(t, p.DropBPDUs(true))
		require.NoError(t, p.DropBPDUs(false))
		w.send()
		require.NoError(t, p.Release())
		w.expect(marked)
		require.NoError(t, p.Remove())
	})
}
