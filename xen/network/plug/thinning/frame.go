package thinning

import (
	"bytes"
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
)

// Sizes of headers in bytes.
const (
	macAddresses      = 12
	ethernetHeader    = 14
	ipv4Header        = 20
	ipv6Header        = 40
	tcpHeader         = 20
	timestampedHeader = 32 // TCP with two NOPs and timestamps
	longestTCPHeader  = 60
)

// Offsets in the headers of IPv4 (RFC 791), IPv6 (RFC 8200) and TCP (RFC 9293).
const (
	ipv4Length, ipv4Fragment, ipv4Protocol, ipv4Addresses = 2, 6, 9, 12
	ipv6Length, ipv6NextHeader, ipv6Addresses             = 4, 6, 8

	tcpSourcePort, tcpDestinationPort, tcpSeq, tcpAck = 0, 2, 4, 8
	tcpDataOffset, tcpFlags, tcpWindow, tcpChecksum   = 12, 13, 14, 16
)

// Flags and option kinds of TCP.
const (
	flagSYN, flagACK = 0x02, 0x10

	optionEnd, optionNOP, optionMSS, optionWindowScale, optionSACKPermitted, optionTimestamps = 0, 1, 2, 3, 4, 8
)

// linuxOptions are the orders in which Linux begins the options of a SYN, with timestamps and without. Windows, FreeBSD and macOS put
// the window scale before SACK.
var linuxOptions = [][]byte{
	{optionMSS, optionSACKPermitted, optionTimestamps, optionNOP, optionWindowScale},
	{optionMSS, optionNOP, optionNOP, optionSACKPermitted, optionNOP, optionWindowScale},
}

// leastLinuxWindow is just below what a SYN offers since Linux 3.11. It rules out OpenBSD, which has the same options, and older
// versions of Linux, which count ACKs.
const leastLinuxWindow = 26_000

// leastLinuxScale is the window scale that Linux offers with 64 MiB of memory. It rules out Solaris, which has the same options and
// window, but derives its scale from a receive buffer that is small by default.
const leastLinuxScale = 3

// syn is what the beginning of a stream tells about its sender.
type syn struct {
	seq   uint32
	mss   uint32 // 0: it has no such option
	linux bool
}

// parseSYN reads a TCP header, which may be followed by anything.
func parseSYN(header [longestTCPHeader]byte) syn {
	s := syn{seq: binary.BigEndian.Uint32(header[tcpSeq:])}
	length := max(4*int(header[tcpDataOffset]>>4), tcpHeader)
	var kinds []byte
	var scale byte
	for options := header[tcpHeader:length]; len(options) > 0 && options[0] != optionEnd; {
		kind, size := options[0], 1
		if kind != optionNOP {
			if len(options) < 2 || options[1] < 2 || int(options[1]) > len(options) {
				return s
			}
			size = int(options[1])
		}
		if kind == optionMSS && size == 4 {
			s.mss = uint32(binary.BigEndian.Uint16(options[2:]))
		}
		if kind == optionWindowScale && size == 3 {
			scale = options[2]
		}
		kinds, options = append(kinds, kind), options[size:]
	}
	inOrder := slices.ContainsFunc(linuxOptions, func(order []byte) bool { return bytes.HasPrefix(kinds, order) })
	s.linux = inOrder && scale >= leastLinuxScale && binary.BigEndian.Uint16(header[tcpWindow:]) >= leastLinuxWindow
	return s
}

// restore returns the frame as it would be on a wire. The kernel keeps a VLAN tag apart, and guests leave the checksum to the NIC.
func (w *withheldAck) restore() []byte {
	frame := slices.Clone(w.frame[:w.length])
	ip := frame[ethernetHeader:]
	addresses, tcp := ip[ipv4Addresses:ipv4Header], ip[ipv4Header:]
	if len(ip) >= ipv6Header+tcpHeader { // a plain ACK in IPv4 is shorter
		addresses, tcp = ip[ipv6Addresses:ipv6Header], ip[ipv6Header:]
	}
	binary.BigEndian.PutUint16(tcp[tcpChecksum:], 0)
	pseudoHeader := append(slices.Clone(addresses), 0, unix.IPPROTO_TCP, 0, byte(len(tcp)))
	binary.BigEndian.PutUint16(tcp[tcpChecksum:], internetChecksum(append(pseudoHeader, tcp...)))
	if w.hasVLAN == 0 {
		return frame
	}
	tag := binary.NativeEndian.AppendUint16(nil, uint16(w.vlanProtocol)) // it is in network order already
	tag = binary.BigEndian.AppendUint16(tag, uint16(w.vlanTCI))
	return slices.Insert(frame, macAddresses, tag...)
}

// internetChecksum is that of RFC 1071, for an even number of bytes.
func internetChecksum(data []byte) uint16 {
	var sum uint32
	for word := range slices.Chunk(data, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
