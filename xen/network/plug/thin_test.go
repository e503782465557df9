package plug

import (
	"net"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/netns"
)

// upload is a connection from a client with Linux, of which only the guest's ACKs are sent.
type upload struct {
	*wire
	left  int // a packet socket that gets IPv4 after the plug
	acked uint32
}

// beginUpload sends the client's SYN. exit is the device at which the guest's packets arrive after the queue.
func (w *wire) beginUpload(p *Plug, exit string) *upload {
	nic, err := netlink.LinkByName("vif7.0")
	require.NoError(w, err)
	after, err := net.InterfaceByName(exit)
	require.NoError(w, err)
	u := &upload{wire: w, left: w.socket(exit)}
	require.NoError(w, unix.Bind(u.left, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_IP >> 8, Ifindex: after.Index}))
	require.NoError(w, unix.SetsockoptTimeval(u.left, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 50_000}))
	options := []layers.TCPOption{
		{OptionType: layers.TCPOptionKindMSS, OptionData: []byte{5, 180}}, {OptionType: layers.TCPOptionKindSACKPermitted},
		{OptionType: layers.TCPOptionKindTimestamps, OptionData: make([]byte, 8)}, {OptionType: layers.TCPOptionKindNop},
		{OptionType: layers.TCPOptionKindWindowScale, OptionData: []byte{7}},
	}
	require.NoError(w, send(w.out, nic, u.frame(&layers.TCP{SrcPort: 40000, DstPort: 80, SYN: true, Window: 64240, Options: options})))
	require.NoError(w, p.Mark())
	require.NoError(w, p.Release())
	return u
}

func (u *upload) frame(tcp *layers.TCP) []byte {
	address, out := net.IPv4(192, 0, 2, 1), gopacket.NewSerializeBuffer()
	require.NoError(u, gopacket.SerializeLayers(out, gopacket.SerializeOptions{FixLengths: true},
		&layers.Ethernet{SrcMAC: u.guest.Attrs().HardwareAddr, DstMAC: layers.EthernetBroadcast, EthernetType: layers.EthernetTypeIPv4},
		&layers.IPv4{Version: 4, Protocol: layers.IPProtocolTCP, SrcIP: address, DstIP: address}, tcp))
	return out.Bytes()
}

// acknowledge sends five ACKs, each for one more byte.
func (u *upload) acknowledge() {
	for range 5 {
		u.acked++
		require.NoError(u, unix.Sendto(u.out, u.frame(&layers.TCP{SrcPort: 80, DstPort: 40000, ACK: true, Ack: u.acked}), 0,
			&unix.SockaddrLinklayer{Ifindex: u.guest.Attrs().Index}))
	}
}

// expectAcks waits for these acknowledgement numbers, and fails if another one follows soon.
func (u *upload) expectAcks(numbers ...uint32) {
	u.Helper()
	var got []uint32
	for patience := 400; patience > 0; patience-- {
		frame := make([]byte, 128)
		if n, err := unix.Read(u.left, frame); err == nil {
			s, _ := parseSegment(frame[:n])
			got = append(got, s.ack)
		} else if len(got) >= len(numbers) {
			break
		}
	}
	require.Equal(u, numbers, got)
}

func TestKernelHoldsAWithheldAckLikeAnyOutput(t *testing.T) {
	onWire(t, func(w *wire, p *Plug) {
		if err := p.ThinAcks(true); err != nil {
			held := w.epoch(p)
			require.NoError(t, p.Release())
			w.expect(held)
			netns.Unsupported(t, "the plug works, but the kernel cannot thin ACKs:", err)
		}
		u := w.beginUpload(p, "vif7.0")
		for range 2 {
			u.acknowledge()
			require.NoError(t, p.Mark())
		}
		u.acknowledge()
		u.expectAcks()
		require.NoError(t, p.Release())
		u.expectAcks(1, 5)
		require.NoError(t, p.Release())
		u.expectAcks(6, 10)
		require.NoError(t, p.Pass())
		u.expectAcks(11, 15)
		u.acknowledge()
		u.expectAcks(16, 17, 18, 19, 20)

		require.NoError(t, p.Hold())
		u = w.beginUpload(p, "vif7.0")
		u.acknowledge()
		require.NoError(t, p.Drop())
		require.NoError(t, p.Pass())
		u.expectAcks()

		require.NoError(t, p.Hold())
		u = w.beginUpload(p, "vif7.0")
		u.acknowledge()
		require.NoError(t, p.ThinAcks(false))
		u.expectAcks()
		require.NoError(t, p.Mark())
		require.NoError(t, p.Release())
		u.expectAcks(1, 5)
		require.NoError(t, p.Remove())
	})
}

// withThinnedUpload runs a test with a plug whose queue holds nothing, so it needs no sch_plug. The guest has sent ACKs 1 to 5, and the
// last of them is withheld. Another goroutine must use host to give the plug a command.
func withThinnedUpload(t *testing.T, test func(u *upload, p *Plug, host func(func()))) {
	netns.Need(t)
	host := netns.Host(t, "hf-thinned")
	netns.Sh(t, `
ip -n hf-thinned link add vif7.0 type veth peer name guest
ip -n hf-thinned link add queue type veth peer name exit
for end in vif7.0 guest queue exit; do ip -n hf-thinned link set $end addrgenmode none; ip -n hf-thinned link set $end up; done
tc -n hf-thinned qdisc add dev vif7.0 clsact
tc -n hf-thinned filter add dev vif7.0 ingress u32 match u32 0 0 action mirred egress redirect dev queue`)
	host(func() {
		link := func(name string) netlink.Link {
			found, err := netlink.LinkByName(name)
			require.NoError(t, err)
			return found
		}
		model, _ := newModel(2)
		p := &Plug{nic: "vif7.0", index: link("vif7.0").Attrs().Index, queue: link("queue"), buffer: *model}
		var err error
		p.bell, err = newBell(p.index)
		require.NoError(t, err)
		defer p.hangUp()
		if err := p.ThinAcks(true); err != nil {
			netns.Unsupported(t, "the kernel cannot thin ACKs:", err)
		}
		w := &wire{T: t, guest: link("guest")}
		w.out = w.socket("guest")
		u := w.beginUpload(p, "exit")
		u.acknowledge()
		u.expectAcks(1)
		test(u, p, host)
	})
}

// The backend of a NIC may still take packets from a guest that is paused.
func TestAnAckThatIsWithheldDuringAMarkRingsTheBell(t *testing.T) {
	withThinnedUpload(t, func(u *upload, p *Plug, host func(func())) {
		awaitRing(t, p.bell)
		marked := make(chan error, 1)
		func() {
			p.bell.mu.Lock() // the mark stops before it resets the bell
			defer p.bell.mu.Unlock()
			go host(func() { marked <- p.Mark() })
			u.expectAcks(5)
			u.acknowledge()
			u.expectAcks(6)
		}()
		require.NoError(t, <-marked)
		p.switching.Wait()
		require.True(t, p.HasOutput(func() {}), "no further mark would deliver the last ACK")
		require.NoError(t, p.Mark())
		u.expectAcks(10)
		p.switching.Wait()
		require.False(t, p.HasOutput(func() {}), "an ACK that a mark covers needs no further one")
	})
}

// After a change from ft to ha, a lease can begin before thinning is turned off. No marks follow then.
func TestALeaseDeliversAWithheldAck(t *testing.T) {
	withThinnedUpload(t, func(u *upload, p *Plug, _ func(func())) {
		var err error
		p.bypass, err = newBypass() // so that Lease leaves the NIC's filters alone
		require.NoError(t, err)
		require.NoError(t, p.Lease(time.Now().Add(time.Hour)))
		u.expectAcks(5)
		u.acknowledge()
		u.expectAcks(6, 7, 8, 9, 10)
	})
}
