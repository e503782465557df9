// Package ethernet has the frames of a simulated router, which serves probes as a referee. They are built with gopacket, so that they
// share no code with package netprobe.
package ethernet

import (
	"bytes"
	"net"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
)

// Router is a machine that speaks ARP. Its value is the last byte of its addresses.
type Router byte

// MAC returns its Ethernet address.
func (r Router) MAC() net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 1, byte(r)} }

func (r Router) ip() []byte { return []byte{192, 0, 2, byte(r)} }

// Announcement returns a gratuitous ARP request.
func (r Router) Announcement() []byte {
	return r.frame(layers.ARPRequest, layers.EthernetBroadcast, r.ip())
}

// Answer returns its reply to a frame, or nil.
func (r Router) Answer(frame []byte) []byte {
	if !bytes.HasPrefix(frame, r.MAC()) {
		return nil
	}
	request, is := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.NoCopy).Layer(layers.LayerTypeARP).(*layers.ARP)
	if !is || request.Operation != layers.ARPRequest || !bytes.Equal(request.DstProtAddress, r.ip()) {
		return nil
	}
	return r.frame(layers.ARPReply, request.SourceHwAddress, request.SourceProtAddress)
}

func (r Router) frame(operation uint16, to net.HardwareAddr, target []byte) []byte {
	buffer := gopacket.NewSerializeBuffer()
	_ = gopacket.SerializeLayers(buffer, gopacket.SerializeOptions{FixLengths: true}, // all addresses have the right size
		&layers.Ethernet{SrcMAC: r.MAC(), DstMAC: to, EthernetType: layers.EthernetTypeARP},
		&layers.ARP{
			AddrType: layers.LinkTypeEthernet, Protocol: layers.EthernetTypeIPv4, Operation: operation,
			SourceHwAddress: r.MAC(), SourceProtAddress: r.ip(), DstHwAddress: to, DstProtAddress: target,
		})
	return buffer.Bytes()
}
