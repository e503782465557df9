package echo

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// layout has the offsets of a frame's fields. A frame with IP options or extension headers is no question.
type layout struct {
	etherType                     uint16
	protocol, source, addressSize int32
	udp                           int32
}

var (
	ipv4 = layout{etherType: unix.ETH_P_IP, protocol: 23, source: 26, addressSize: 4, udp: 34}
	ipv6 = layout{etherType: unix.ETH_P_IPV6, protocol: 20, source: 22, addressSize: 16, udp: 54}
)

const (
	macSize = 6
	// Offsets in a UDP datagram.
	portSize, udpChecksum, udpPayload = 2, 6, 8
	// Offsets in struct __sk_buff of uapi/linux/bpf.h.
	skbLength, skbPacketType, skbProtocol, skbDevice = 0, 4, 16, 40
	// longestFrame leaves room for padding.
	longestFrame = 128
	// The program's stack has a copy of the frame, and the answer.
	stackFrame, stackAnswer = -128, -16
	// passOn leaves a packet to further filters and to the network stack.
	passOn = int32(netlink.TC_ACT_UNSPEC)
)

// skb is the register that keeps the program's argument.
const skb = asm.R6

// instructions returns the program that answers the questions for an address. It turns the frame into the reply, and sends that back
// through the same device, so it needs neither a route nor a neighbour.
func instructions(address netip.AddrPort, tickets *ebpf.Map) asm.Instructions {
	l := ipv6
	if address.Addr().Is4() {
		l = ipv4
	}
	question := l.udp + udpPayload
	lookUp := slices.Concat(
		asm.Instructions{asm.LoadMapPtr(asm.R1, tickets.FD())},
		onStack(asm.R2, stackFrame+question),
		asm.Instructions{asm.FnMapLookupElem.Call(), asm.JEq.Imm(asm.R0, 0, "next")},
	)
	return slices.Concat(
		recognize(l, address.Port()),
		lookUp,
		asm.Instructions{
			asm.LoadMem(asm.R1, asm.R0, 0, asm.DWord),
			asm.StoreMem(asm.RFP, stackAnswer, asm.R1, asm.DWord),
			asm.LoadMem(asm.R1, asm.R0, 8, asm.DWord),
			asm.StoreMem(asm.RFP, stackAnswer+8, asm.R1, asm.DWord),
		},
		// The kernel reuses a deleted entry at once. If the ticket has gone meanwhile, the copy may be the answer of a newer one.
		lookUp,
		store(question, stackAnswer, secretBytes),
		updateChecksum(l),
		swap(0, macSize), swap(l.source, l.addressSize), swap(l.udp, portSize), // which changes no checksum
		asm.Instructions{
			asm.LoadMem(asm.R1, skb, skbDevice, asm.Word),
			asm.Mov.Imm(asm.R2, 0),
			asm.FnRedirect.Call(),
			asm.Return(),
			asm.Mov.Imm(asm.R0, passOn).WithSymbol("next"),
			asm.Return(),
		},
	)
}

// recognize copies a short UDP datagram for this host and a port to the stack, and leaves any other frame alone.
func recognize(l layout, port uint16) asm.Instructions {
	return slices.Concat(
		asm.Instructions{
			asm.Mov.Reg(skb, asm.R1),
			asm.LoadMem(asm.R2, skb, skbLength, asm.Word),
			asm.JGT.Imm(asm.R2, longestFrame, "next"),
			asm.LoadMem(asm.R2, skb, skbProtocol, asm.Word),
			asm.JNE.Imm(asm.R2, networkOrder(l.etherType), "next"),
			asm.LoadMem(asm.R2, skb, skbPacketType, asm.Word),
			asm.JNE.Imm(asm.R2, unix.PACKET_HOST, "next"),
			asm.Mov.Imm(asm.R2, 0),
		},
		onStack(asm.R3, stackFrame),
		asm.Instructions{
			asm.Mov.Imm(asm.R4, l.udp+udpPayload+secretBytes),
			asm.FnSkbLoadBytes.Call(),
			asm.JNE.Imm(asm.R0, 0, "next"),
			asm.LoadMem(asm.R2, asm.RFP, int16(stackFrame+l.protocol), asm.Byte),
			asm.JNE.Imm(asm.R2, unix.IPPROTO_UDP, "next"),
			asm.LoadMem(asm.R2, asm.RFP, int16(stackFrame+l.udp+portSize), asm.Half),
			asm.JNE.Imm(asm.R2, networkOrder(port), "next"),
		},
	)
}

// updateChecksum corrects the UDP checksum for the change from the question to the answer.
func updateChecksum(l layout) asm.Instructions {
	return slices.Concat(
		onStack(asm.R1, stackFrame+l.udp+udpPayload),
		onStack(asm.R3, stackAnswer),
		asm.Instructions{
			asm.Mov.Imm(asm.R2, secretBytes),
			asm.Mov.Imm(asm.R4, secretBytes),
			asm.Mov.Imm(asm.R5, 0),
			asm.FnCsumDiff.Call(),
			asm.Mov.Reg(asm.R1, skb),
			asm.Mov.Imm(asm.R2, l.udp+udpChecksum),
			asm.Mov.Imm(asm.R3, 0),
			asm.Mov.Reg(asm.R4, asm.R0),
			asm.Mov.Imm(asm.R5, unix.BPF_F_MARK_MANGLED_0),
			asm.FnL4CsumReplace.Call(),
			asm.JNE.Imm(asm.R0, 0, "next"),
		},
	)
}

// swap exchanges a field of the frame with the one behind it.
func swap(at, size int32) asm.Instructions {
	return slices.Concat(store(at, stackFrame+at+size, size), store(at+size, stackFrame+at, size))
}

// store copies bytes from the stack to the frame.
func store(at, from, size int32) asm.Instructions {
	return slices.Concat(
		onStack(asm.R3, from),
		asm.Instructions{
			asm.Mov.Reg(asm.R1, skb),
			asm.Mov.Imm(asm.R2, at),
			asm.Mov.Imm(asm.R4, size),
			asm.Mov.Imm(asm.R5, 0),
			asm.FnSkbStoreBytes.Call(),
			asm.JNE.Imm(asm.R0, 0, "next"),
		},
	)
}

// onStack points a register at the stack.
func onStack(r asm.Register, offset int32) asm.Instructions {
	return asm.Instructions{asm.Mov.Reg(r, asm.RFP), asm.Add.Imm(r, offset)}
}

// networkOrder returns what the program reads where a frame has a number.
func networkOrder(number uint16) int32 {
	return int32(binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, number)))
}
