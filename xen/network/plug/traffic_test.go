package plug

import (
	"net"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/stretchr/testify/require"
)

// encapsulation returns the layers between Ethernet and TCP, and the type of the first.
type encapsulation func() (layers.EthernetType, []gopacket.SerializableLayer)

func ipv4(change func(*layers.IPv4)) encapsulation {
	return func() (layers.EthernetType, []gopacket.SerializableLayer) {
		ip := &layers.IPv4{Version: 4, Protocol: layers.IPProtocolTCP, SrcIP: net.IP{192, 0, 2, 1}, DstIP: net.IP{192, 0, 2, 2}}
		change(ip)
		return layers.EthernetTypeIPv4, []gopacket.SerializableLayer{ip}
	}
}

var plainIPv4 = ipv4(func(ip *layers.IPv4) { ip.Flags = layers.IPv4DontFragment })

func ipv6() (layers.EthernetType, []gopacket.SerializableLayer) {
	return layers.EthernetTypeIPv6, []gopacket.SerializableLayer{
		&layers.IPv6{Version: 6, NextHeader: layers.IPProtocolTCP, SrcIP: net.ParseIP("2001:db8::1"), DstIP: net.ParseIP("2001:db8::2")},
	}
}

func inVLAN(tag layers.EthernetType, inner encapsulation) encapsulation {
	return func() (layers.EthernetType, []gopacket.SerializableLayer) {
		kind, rest := inner()
		return tag, slices.Insert(rest, 0, gopacket.SerializableLayer(&layers.Dot1Q{VLANIdentifier: 7, Type: kind}))
	}
}

// tcpFrame returns a frame with a segment that has so many bytes of data.
func tcpFrame(t testing.TB, in encapsulation, tcp layers.TCP, data int) []byte {
	kind, middle := in()
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	all := slices.Concat([]gopacket.SerializableLayer{&layers.Ethernet{SrcMAC: mac, DstMAC: mac, EthernetType: kind}}, middle)
	buffer := gopacket.NewSerializeBuffer()
	require.NoError(t, gopacket.SerializeLayers(buffer, gopacket.SerializeOptions{FixLengths: true}, append(all, &tcp, gopacket.Payload(make([]byte, data)))...))
	return buffer.Bytes()
}

func ack(number uint32) layers.TCP { return layers.TCP{ACK: true, Ack: number} }

func TestOnlyBareAcksOfLittleDataCanWait(t *testing.T) {
	const start = 1<<32 - 50 // the numbers wrap around
	timestamps := []layers.TCPOption{{OptionType: layers.TCPOptionKindTimestamps, OptionData: make([]byte, 8)}}
	for name, in := range map[string]encapsulation{
		"IPv4": plainIPv4, "IPv6": ipv6, "VLAN": inVLAN(layers.EthernetTypeDot1Q, plainIPv4),
		"two VLAN tags": inVLAN(layers.EthernetTypeQinQ, inVLAN(layers.EthernetTypeDot1Q, ipv6)),
		"IPv4 options": ipv4(func(ip *layers.IPv4) {
			ip.Options = []layers.IPv4Option{{OptionType: 7, OptionLength: 40, OptionData: make([]byte, 38)}}
		}),
	} {
		for _, c := range []struct {
			name     string
			segments []layers.TCP
			data     int
			urgent   bool
		}{
			{"a request is acknowledged", []layers.TCP{ack(50)}, 0, false},
			{"with timestamps", []layers.TCP{{ACK: true, Ack: 50, Options: timestamps}}, 0, false},
			{"several small ones are", []layers.TCP{ack(50), ack(150), ack(250)}, 0, false},
			{"a reply", []layers.TCP{ack(50)}, 1, true},
			{"many small ones are", []layers.TCP{ack(1000), ack(2000), ack(3000), ack(4000), ack(5000), ack(6000), ack(7000), ack(8000)}, 0, true},
			{"an upload with a window of one segment", []layers.TCP{ack(1400)}, 0, true},
			{"an upload that the NIC has coalesced", []layers.TCP{ack(14600)}, 0, true},
			{"a duplicate", []layers.TCP{ack(50), ack(50)}, 0, true},
			{"another connection", []layers.TCP{{ACK: true, Ack: 50, DstPort: 1}}, 0, true},
			{"SYN", []layers.TCP{{SYN: true}}, 0, true},
			{"FIN", []layers.TCP{{ACK: true, Ack: 50, FIN: true}}, 0, true},
			{"RST", []layers.TCP{{ACK: true, Ack: 50, RST: true}}, 0, true},
			{"congestion", []layers.TCP{{ACK: true, Ack: 50, ECE: true}}, 0, true},
		} {
			var a traffic
			a.note(tcpFrame(t, in, layers.TCP{SYN: true, ACK: true, Ack: start}, 0))
			require.True(t, a.notAcks)
			a.reset()
			for _, s := range c.segments {
				frame := tcpFrame(t, in, s, c.data)
				a.note(frame[:min(len(frame), headerSize)])
			}
			require.Equal(t, c.urgent, a.notAcks, "%s: %s", name, c.name)
		}
	}
}

func TestOnlyLongTransfersAreStreams(t *testing.T) {
	var a traffic
	seq := uint32(1<<32 - 1000)
	// streams sends so many bytes after a request, and reports whether the next segment is of a stream.
	streams := func(request, bytes uint32, next int) bool {
		a.note(tcpFrame(t, ipv6, layers.TCP{ACK: true, Ack: request, Seq: seq}, 1440))
		seq += bytes
		a.reset()
		a.note(tcpFrame(t, ipv6, layers.TCP{ACK: true, Ack: request, Seq: seq}, next)[:74])
		return !a.notStreams
	}
	for request := range uint32(10) {
		require.False(t, streams(request, streamAfter/2, 1440), "replies do not add up")
	}
	require.True(t, streams(10, streamAfter, 1440))
	require.False(t, streams(10, 1440, 100), "the end of a transfer, or a message of a feed")
	require.True(t, streams(10, 1440, 1440))
	a.note(tcpFrame(t, plainIPv4, ack(1), 100))
	require.True(t, a.notStreams, "with a reply on another connection")
}

func TestOtherProtocolsAndFragmentsAreNoSegments(t *testing.T) {
	for _, change := range []func(*layers.IPv4){
		func(ip *layers.IPv4) { ip.Protocol = layers.IPProtocolUDP },
		func(ip *layers.IPv4) { ip.Flags = layers.IPv4MoreFragments },
		func(ip *layers.IPv4) { ip.FragOffset = 1 },
	} {
		_, ok := parseSegment(tcpFrame(t, ipv4(change), ack(1), 0))
		require.False(t, ok)
	}
}

func TestRememberedConnectionsAreBounded(t *testing.T) {
	var a traffic
	for port := range layers.TCPPort(flowLimit + 1) {
		a.note(tcpFrame(t, plainIPv4, layers.TCP{ACK: true, DstPort: port}, 0))
		require.LessOrEqual(t, len(a.flows), flowLimit)
	}
}

func FuzzTraffic(f *testing.F) {
	for _, in := range []encapsulation{plainIPv4, inVLAN(layers.EthernetTypeDot1Q, ipv6)} {
		frame := tcpFrame(f, in, ack(1), 0)
		for n := range frame {
			f.Add(frame[:n+1])
		}
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		var a traffic
		a.note(frame)
		a.reset()
		a.note(frame)
		require.True(t, a.notAcks, "a repeated frame acknowledges nothing new")
	})
}
