package netprobe

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"

	"holdfast/engine/model"
)

// EtherType is that of probes: the first of IEEE 802's two for local use.
const EtherType = 0x88b5

// Broadcast is the address of all machines.
var Broadcast = MAC{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// Offsets in an Ethernet frame, and its least size.
const (
	sourceAt  = 6
	typeAt    = 12
	frameSize = 60
)

// A probe has this header after its addresses, and then the fields at these offsets.
const (
	probeHeader = "\x88\xb5HFP1"
	senderAt    = typeAt + len(probeHeader)
	roundAt     = senderAt + 1
	uplinkAt    = roundAt + 8
	signatureAt = uplinkAt + len(MAC{})
	probeEnd    = frameSize // the signature is truncated to fit
)

// Key signs the probes of one incarnation of a daemon. Only members learn it.
type Key [32]byte

type probe struct {
	source MAC // of the uplink; the frame may come from a variant of it
	sender model.NodeID
	round  uint64
}

// encode returns the frame. Its signature covers the network, so a probe that leaks into another VLAN does not count there.
func (p probe) encode(to MAC, key Key, id NetworkID) []byte {
	return p.encodeFrom(p.source, to, key, id)
}

func (p probe) encodeFrom(from, to MAC, key Key, id NetworkID) []byte {
	frame := slices.Concat(to[:], from[:], []byte(probeHeader), []byte{byte(p.sender)})
	frame = binary.BigEndian.AppendUint64(frame, p.round)
	frame = append(frame, p.source[:]...)
	return append(frame, signature(frame, key, id)...)
}

func signature(frame []byte, key Key, id NetworkID) []byte {
	h := hmac.New(sha256.New, key[:])
	h.Write(frame[:signatureAt])
	h.Write([]byte(id.String()))
	return h.Sum(nil)[:probeEnd-signatureAt]
}

// decodeProbe does not check the signature.
func decodeProbe(frame []byte) (p probe, valid bool) {
	if len(frame) < probeEnd || string(frame[typeAt:senderAt]) != probeHeader {
		return probe{}, false
	}
	return probe{MAC(frame[uplinkAt:]), model.NodeID(frame[senderAt]), binary.BigEndian.Uint64(frame[roundAt:])}, true
}

// authentic checks the signature of a frame that decodeProbe has accepted.
func authentic(frame []byte, key Key, id NetworkID) bool {
	return hmac.Equal(frame[signatureAt:probeEnd], signature(frame, key, id))
}

func pad(frame []byte) []byte { return append(frame, make([]byte, frameSize-len(frame))...) }

// An ARP packet for IPv4 on Ethernet (RFC 826) has this header, up to the low byte of its operation.
const (
	arpHeader   = "\x08\x06\x00\x01\x08\x00\x06\x04\x00"
	operationAt = typeAt + len(arpHeader)
	senderIPAt  = 28
	targetMACAt = 32
	// TargetIPAt is the offset of the address that is 0.0.0.0 in the answer to an ARP probe.
	TargetIPAt = 38

	arpRequest = 1
	arpReply   = 2
)

// Neighbour is a machine outside this host that was heard on a network.
type Neighbour struct {
	MAC MAC        `json:"mac"`
	IP  netip.Addr `json:"ip"`
}

// question returns an ARP probe (RFC 5227, section 2.1.1). Its sender has no IP address, so it changes nobody's ARP cache.
func (n Neighbour) question(source MAC) []byte {
	frame := pad(slices.Concat(n.MAC[:], source[:], []byte(arpHeader), []byte{arpRequest}, source[:]))
	copy(frame[TargetIPAt:], n.IP.AsSlice())
	return frame
}

// decodeARP returns the sender of an ARP packet, if that has an address, and whether it answers an ARP probe.
func decodeARP(frame []byte) (from Neighbour, answer, valid bool) {
	if len(frame) < TargetIPAt+4 || string(frame[typeAt:operationAt]) != arpHeader {
		return Neighbour{}, false, false
	}
	from = Neighbour{MAC(frame[operationAt+1:]), netip.AddrFrom4([4]byte(frame[senderIPAt:]))}
	answer = frame[operationAt] == arpReply && [4]byte(frame[TargetIPAt:]) == [4]byte{}
	multicast := from.MAC[0]&1 != 0
	return from, answer, from.IP.IsGlobalUnicast() && !multicast
}

// addressedTo reports whether a packet that decodeARP has accepted is meant for one of some addresses. An uplink also receives the
// answers to other hosts, if the switch floods them or the neighbour broadcasts them.
func addressedTo(frame []byte, own []MAC) bool {
	return slices.Contains(own, MAC(frame)) || slices.Contains(own, MAC(frame[targetMACAt:]))
}
