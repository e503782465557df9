package thinning

import (
	"net"
	"slices"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/stretchr/testify/require"
)

// mss is the size of full segments in scripted connections.
const mss = 1000

// Options of TCP.
var (
	nop              = layers.TCPOption{OptionType: optionNOP}
	segmentSize      = layers.TCPOption{OptionType: optionMSS, OptionData: []byte{mss >> 8, mss & 0xff}}
	windowScale      = layers.TCPOption{OptionType: optionWindowScale, OptionData: []byte{7}}
	smallWindowScale = layers.TCPOption{OptionType: optionWindowScale, OptionData: []byte{2}}
	sackPermitted    = layers.TCPOption{OptionType: optionSACKPermitted}
	timestamps       = layers.TCPOption{OptionType: optionTimestamps, OptionData: make([]byte, 8)}
	sack             = layers.TCPOption{OptionType: layers.TCPOptionKindSACK, OptionData: make([]byte, 8)}
)

func options(list ...layers.TCPOption) []layers.TCPOption { return list }

var linuxSYN = layers.TCP{SYN: true, Window: 64240, Options: options(segmentSize, sackPermitted, timestamps, nop, windowScale)}

// path is how a scripted connection is carried, and which way its data goes.
type path struct {
	ipv6, vlan, upload bool
}

// script is a connection whose segments the test makes. Its positions count from the beginning of the stream.
type script struct {
	*rig
	path
	guestSocket int
	port        layers.TCPPort // of the client
	start       uint32         // the sequence number of position 0
	sent        uint32
}

// open begins a connection whose sender has a certain SYN.
func (r *rig) open(p path, syn layers.TCP) *script {
	r.lastPort++
	s := &script{rig: r, path: p, port: 40000 + r.lastPort, start: 1<<32 - 5*mss} // sequence numbers soon wrap
	r.inGuest(func() { s.guestSocket = r.packetSocket("eth0") })
	syn.Seq = s.start - 1
	s.transmit(!s.upload, s.frame(!s.upload, syn, 0))
	s.checkpoint()
	s.drain(s.guestSocket)
	return s
}

func (s *script) frame(fromGuest bool, tcp layers.TCP, data int) []byte {
	guest, client := net.ParseIP("192.0.2.1"), net.ParseIP("192.0.2.2")
	if s.ipv6 {
		guest, client = net.ParseIP("2001:db8::1"), net.ParseIP("2001:db8::2")
	}
	from, to := guest, client
	if tcp.SrcPort, tcp.DstPort = 80, s.port; !fromGuest {
		from, to, tcp.SrcPort, tcp.DstPort = to, from, tcp.DstPort, tcp.SrcPort
	}
	var ip interface {
		gopacket.NetworkLayer
		gopacket.SerializableLayer
	}
	ethernet := &layers.Ethernet{SrcMAC: net.HardwareAddr{2, 0, 0, 0, 0, 1}, DstMAC: net.HardwareAddr{2, 0, 0, 0, 0, 2}}
	if s.ipv6 {
		ip, ethernet.EthernetType = &layers.IPv6{Version: 6, NextHeader: layers.IPProtocolTCP, SrcIP: from, DstIP: to}, layers.EthernetTypeIPv6
	} else {
		ip, ethernet.EthernetType = &layers.IPv4{Version: 4, Protocol: layers.IPProtocolTCP, SrcIP: from, DstIP: to}, layers.EthernetTypeIPv4
	}
	require.NoError(s, tcp.SetNetworkLayerForChecksum(ip))
	out := gopacket.NewSerializeBuffer()
	finish := gopacket.SerializeOptions{FixLengths: true, ComputeChecksums: true}
	require.NoError(s, gopacket.SerializeLayers(out, finish, ethernet, ip, &tcp, gopacket.Payload(make([]byte, data))))
	return out.Bytes()
}

var vlanTag = []byte{0x81, 0x00, 0x60, 0x07}

// transmit sends a frame from either side. The kernel takes a VLAN tag out of a frame when that arrives. So a tagged frame for the guest
// arrives at another device first, as it would on a host.
func (s *script) transmit(fromGuest bool, frame []byte) {
	if s.vlan {
		frame = slices.Insert(slices.Clone(frame), macAddresses, vlanTag...)
	}
	if fromGuest {
		s.write(s.guestSocket, frame)
	} else {
		s.write(s.queueTAP, frame)
	}
}

// checkpoint marks and releases an epoch, and returns its output.
func (s *script) checkpoint() [][]byte {
	output := s.mark()
	s.Release(1)
	return output
}

// send has the sender transmit full segments. Those of a download are released.
func (s *script) send(segments int) {
	for range segments {
		s.transmit(!s.upload, s.frame(!s.upload, layers.TCP{ACK: true, Seq: s.start + s.sent}, mss))
		s.sent += mss
	}
	if s.upload {
		s.drain(s.guestSocket)
	} else {
		require.Len(s, s.checkpoint(), segments)
	}
}

func (s *script) plainAck(position uint32) layers.TCP {
	return layers.TCP{ACK: true, Ack: s.start + position, Window: 500, Options: options(nop, nop, timestamps)}
}

// acknowledge has the receiver send an ACK for each segment after one position, up to another.
func (s *script) acknowledge(from, to uint32) {
	for position := from + mss; position <= to; position += mss {
		s.transmit(s.upload, s.frame(s.upload, s.plainAck(position), 0))
	}
}

// arrived returns the positions in the ACKs that reach the sender. For an upload that takes a checkpoint.
func (s *script) arrived() []uint32 {
	if s.upload {
		return s.positions(s.checkpoint())
	}
	return s.positions(s.drain(s.guestSocket))
}

func (s *script) positions(frames [][]byte) (positions []uint32) {
	for _, frame := range frames {
		tcp := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.Default).TransportLayer().(*layers.TCP)
		positions = append(positions, tcp.Ack-s.start)
	}
	return positions
}

// round sends segments, acknowledges each, and returns what arrives of that.
func (s *script) round(segments int) []uint32 {
	from := s.sent
	s.send(segments)
	s.acknowledge(from, s.sent)
	return s.arrived()
}
