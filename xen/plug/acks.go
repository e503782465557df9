package plug

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

const (
	// ackedLimit is how many bytes the acknowledgements of one epoch may cover before they become urgent. It is half of TCP's initial
	// window (RFC 6928), so a sender that is limited by its window exceeds it.
	ackedLimit = 5 * 1460
	// flowLimit bounds the connections that are remembered.
	flowLimit = 1024
)

// acks decides whether the output of an epoch is urgent. It is not if it consists of bare TCP acknowledgements, each of a little new
// data: the peer has more window left, and waits for the guest's reply if for anything. These are urgent all the same:
//
//   - a duplicate, which reports a loss, opens the window, or answers a peer that has begun to retransmit;
//   - the first segment seen of a connection, which may complete its handshake or acknowledge any amount.
//
// It sees only some of the guest's packets, so it may overestimate what is acknowledged. Its verdict affects only when output leaves.
type acks struct {
	urgent bool
	bytes  uint32          // acknowledged in this epoch
	newest map[flow]uint32 // acknowledgement numbers
}

// flow is the addresses and ports of a TCP connection.
type flow struct {
	addresses [32]byte
	ports     [4]byte
}

// reset begins an epoch.
func (a *acks) reset() { a.urgent, a.bytes = false, 0 }

// note takes the beginning of a frame that the guest has sent.
func (a *acks) note(frame []byte) {
	s, ok := parseSegment(frame)
	if !ok {
		a.urgent = true
		return
	}
	before, known := a.newest[s.flow]
	if a.newest == nil || !known && len(a.newest) == flowLimit {
		a.newest = map[flow]uint32{}
	}
	a.newest[s.flow] = s.ack
	if progress := s.ack - before; s.bare && known && progress > 0 && progress < ackedLimit-a.bytes {
		a.bytes += progress
	} else {
		a.urgent = true
	}
}

// segment is a TCP segment with an acknowledgement.
type segment struct {
	flow flow
	ack  uint32
	bare bool // it has no data, and no other flag
}

// parseSegment reads the headers of an Ethernet frame. It fails for anything but TCP with the ACK flag, directly in an unfragmented
// IPv4 or IPv6 packet.
func parseSegment(frame []byte) (s segment, ok bool) {
	const (
		macs, vlanTag, ipv4Header, ipv6Header, tcpHeader = 12, 4, 20, 40, 20
		fragmented                                       = 0x3fff // "more fragments", and the offset
		flagACK                                          = 0x10
	)
	word := func(b []byte, at int) int { return int(binary.BigEndian.Uint16(b[at:])) }
	at := macs
	for len(frame) >= at+2 && (word(frame, at) == unix.ETH_P_8021Q || word(frame, at) == unix.ETH_P_8021AD) {
		at += vlanTag
	}
	if len(frame) < at+2+ipv4Header+tcpHeader {
		return s, false
	}
	var header, payload int // of IP; the frame itself may be padded or cut off
	ip := frame[at+2:]
	switch kind := word(frame, at); {
	case kind == unix.ETH_P_IP && ip[9] == unix.IPPROTO_TCP && word(ip, 6)&fragmented == 0:
		header = 4 * int(ip[0]&0x0f)
		payload = word(ip, 2) - header
		copy(s.flow.addresses[:], ip[12:ipv4Header])
	case kind == unix.ETH_P_IPV6 && ip[6] == unix.IPPROTO_TCP:
		header, payload = ipv6Header, word(ip, 4)
		copy(s.flow.addresses[:], ip[8:ipv6Header])
	}
	if header < ipv4Header || len(ip) < header+tcpHeader {
		return s, false
	}
	tcp := ip[header:]
	copy(s.flow.ports[:], tcp)
	s.ack, s.bare = binary.BigEndian.Uint32(tcp[8:]), tcp[13] == flagACK && payload == 4*int(tcp[12]>>4)
	return s, tcp[13]&flagACK != 0
}
