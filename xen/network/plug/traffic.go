package plug

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

const (
	// ackedLimit is how many bytes the acknowledgements of one epoch may cover before they become urgent. It is half of TCP's initial
	// window (RFC 6928), so a sender that is limited by its window exceeds it.
	ackedLimit = 5 * 1460
	// streamAfter is how many bytes a connection sends without receiving any before it counts as a stream. Most replies are smaller.
	streamAfter = 64 << 10
	// fullSegment is less than the data of a full segment on any usual path.
	fullSegment = 1200
	// flowLimit bounds the connections that are remembered.
	flowLimit = 1024
)

// traffic finds two kinds of epoch whose output need not leave at once. It sees only some of the guest's packets, and its verdict
// affects only when output leaves.
//
// One has only bare TCP acknowledgements, each of less than a full segment: the peer has more window left, and waits for the guest's reply if
// for anything. A duplicate is not of that kind, because it reports a loss, opens the window, or answers a retransmission. Nor is the
// first segment seen of a connection, which may complete its handshake or acknowledge any amount.
//
// The other has only full segments of streams, such as downloads. The acknowledgements of an upload are left out, because it is faster
// without pacing.
type traffic struct {
	notAcks, notStreams bool   // the epoch has other output
	acked               uint32 // bytes that it acknowledges
	flows               map[flow]position
}

// flow is the addresses and ports of a TCP connection.
type flow struct {
	addresses [32]byte
	ports     [4]byte
}

// position is the newest acknowledgement number of a connection, and the sequence number with which it was first seen.
type position struct{ ack, seq uint32 }

// reset begins an epoch.
func (t *traffic) reset() { *t = traffic{flows: t.flows} }

// unknown notes output of which nothing is known.
func (t *traffic) unknown() { t.notAcks, t.notStreams = true, true }

// note takes the beginning of a frame that the guest has sent.
func (t *traffic) note(frame []byte) {
	s, ok := parseSegment(frame)
	if !ok {
		t.unknown()
		return
	}
	before, known := t.flows[s.flow]
	if !known {
		if t.flows == nil || len(t.flows) == flowLimit {
			t.flows = map[flow]position{}
		}
		t.flows[s.flow] = s.position
		t.unknown()
		return
	}
	progress := s.ack - before.ack
	if progress > 0 {
		t.flows[s.flow] = s.position
	}
	if s.bare && progress > 0 && progress < min(fullSegment, ackedLimit-t.acked) {
		t.acked += progress
	} else {
		t.notAcks = true
	}
	if progress > 0 || s.data < fullSegment || s.seq-before.seq < streamAfter {
		t.notStreams = true
	}
}

// segment is a TCP segment with an acknowledgement.
type segment struct {
	position
	flow flow
	data int  // bytes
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
	s.seq, s.ack = binary.BigEndian.Uint32(tcp[4:]), binary.BigEndian.Uint32(tcp[8:])
	s.data = payload - 4*int(tcp[12]>>4)
	s.bare = tcp[13] == flagACK && s.data == 0
	return s, tcp[13]&flagACK != 0
}
