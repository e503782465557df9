package plug

import (
	"net"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// upload is a connection from a client with Linux, of which only the guest's ACKs are sent.
type upload struct {
	*wire
	left  int // a packet socket that gets IPv4 after the plug
	acked uint32
}

func (w *wire) beginUpload(p *Plug) *upload {
	card, err := netlink.LinkByName("vif7.0")
	require.NoError(w, err)
	u := &upload{wire: w, left: w.socket("vif7.0")}
	require.NoError(w, unix.Bind(u.left, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_IP >> 8, Ifindex: card.Attrs().Index}))
	require.NoError(w, unix.SetsockoptTimeval(u.left, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 50_000}))
	options := []layers.TCPOption{
		{OptionType: layers.TCPOptionKindMSS, OptionData: []byte{5, 180}}, {OptionType: layers.TCPOptionKindSACKPermitted},
		{OptionType: layers.TCPOptionKindTimestamps, OptionData: make([]byte, 8)}, {OptionType: layers.TCPOptionKindNop},
		{OptionType: layers.TCPOptionKindWindowScale, OptionData: []byte{7}},
	}
	require.NoError(w, send(w.out, card, u.frame(&layers.TCP{SrcPort: 40000, DstPort: 80, SYN: true, Window: 64240, Options: options})))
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
			t.Log("the plug must work without thinning:", err)
			held := w.epoch(p)
			require.NoError(t, p.Release())
			w.expect(held)
			return
		}
		u := w.beginUpload(p)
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
		u = w.beginUpload(p)
		u.acknowledge()
		require.NoError(t, p.Drop())
		require.NoError(t, p.Pass())
		u.expectAcks()

		require.NoError(t, p.Hold())
		u = w.beginUpload(p)
		u.acknowledge()
		require.NoError(t, p.ThinAcks(false))
		u.expectAcks()
		require.NoError(t, p.Mark())
		require.NoError(t, p.Release())
		u.expectAcks(1, 5)
		require.NoError(t, p.Remove())
	})
}
