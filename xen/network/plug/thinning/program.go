package thinning

import (
	"fmt"
	"slices"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
)

// The programs are put together from parts. Each part continues with the next, or ends the program by a jump to one of these labels.
const pass, drop = "pass", "drop"

// Registers that keep their values across parts.
const (
	regPacket = asm.R6 // struct __sk_buff
	regSlot   = asm.R7
	regKey    = asm.R8
	regAck    = asm.R9
)

// Variables on the stack, as offsets from the frame pointer.
const (
	varIP          = -ipv6Header // the IP header
	varEtherType   = varIP - 2
	varTCP         = varIP - 8 - 24 // the TCP header, with the first word of its options
	varTCPOffset   = varTCP - 8     // in the frame
	varTCPLength   = varTCPOffset - 8
	varDataLength  = varTCPLength - 8
	varChanged     = varDataLength - 8 // a pointer to the slot's byte in table.changed
	varPreviousAck = varChanged - 8
)

// Offsets in a slot, and in each of its streams.
const (
	atDownload = int16(unsafe.Offsetof(slot{}.download))
	atUpload   = int16(unsafe.Offsetof(slot{}.upload))
	atWithheld = int16(unsafe.Offsetof(slot{}.withheld))

	atKey      = int16(unsafe.Offsetof(stream{}.key))
	atOpened   = int16(unsafe.Offsetof(stream{}.opened))
	atSent     = int16(unsafe.Offsetof(stream{}.sent))
	atAcked    = int16(unsafe.Offsetof(stream{}.acked))
	atSYN      = int16(unsafe.Offsetof(stream{}.syn))
	atReleased = int16(unsafe.Offsetof(stream{}.released))
	atTail     = int16(unsafe.Offsetof(stream{}.tail))
	atMode     = int16(unsafe.Offsetof(stream{}.mode))
)

// fromGuest is the program for packets on their way into the plug.
func fromGuest(shared *ebpf.Map) asm.Instructions {
	return slices.Concat(
		parseIP(), parseTCP(), findSlot(shared, tcpSourcePort, tcpDestinationPort),
		noteSYN(atDownload), noteData(), readAck(atUpload), withholdAck(), verdicts())
}

// toGuest is the program for packets on their way to the guest.
func toGuest(shared *ebpf.Map) asm.Instructions {
	return slices.Concat(
		parseIP(), parseTCP(), findSlot(shared, tcpDestinationPort, tcpSourcePort),
		noteSYN(atUpload), readAck(atDownload), requirePlainAck(pass),
		dropWithinRelease(0), dropWithinRelease(1), asm.Instructions{asm.Ja.Label(pass)}, verdicts())
}

// verdicts ends a program. A packet that passes goes on to the device's other filters, and a dropped one counts as no error.
func verdicts() asm.Instructions {
	return asm.Instructions{
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_STOLEN)).WithSymbol(drop),
		asm.Return(),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_UNSPEC)).WithSymbol(pass),
		asm.Return(),
	}
}

// noteSYN resets the sender's stream if the segment is a SYN, and keeps its header for the Thinner.
func noteSYN(stream int16) asm.Instructions {
	return slices.Concat(
		asm.Instructions{
			asm.LoadMem(asm.R1, asm.RFP, varTCP+tcpFlags, asm.Byte),
			asm.And.Imm(asm.R1, flagSYN),
			asm.JEq.Imm(asm.R1, 0, "no SYN"),
			asm.Mov.Imm(asm.R1, 0),
			asm.StoreMem(regSlot, stream+atReleased, asm.R1, asm.DWord),
			asm.StoreMem(regSlot, stream+atReleased+8, asm.R1, asm.DWord),
			asm.StoreImm(regSlot, stream+atMode, passAll, asm.Word),
			asm.StoreMem(regSlot, stream+atKey, regKey, asm.DWord),
		},
		loadField(asm.R1, varTCP+tcpSeq, asm.Word),
		asm.Instructions{
			asm.StoreMem(regSlot, stream+atSent, asm.R1, asm.Word),
			asm.StoreMem(regSlot, stream+atAcked, asm.R1, asm.Word),
			asm.LoadMem(asm.R2, asm.RFP, varTCPOffset, asm.DWord),
			asm.LoadMem(asm.R4, asm.RFP, varTCPLength, asm.DWord),
		},
		copyFromPacket(regSlot, stream+atSYN), // on failure that leaves zeros, which are no SYN of Linux
		asm.Instructions{asm.StoreImm(regSlot, stream+atOpened, 1, asm.Word)},
		noteChange(),
		asm.Instructions{asm.Ja.Label(pass), label("no SYN")})
}

// noteData records how far the guest has sent.
func noteData() asm.Instructions {
	return slices.Concat(
		requireKey(atDownload, "data noted"),
		loadField(asm.R1, varTCP+tcpSeq, asm.Word),
		asm.Instructions{
			asm.LoadMem(asm.R2, asm.RFP, varDataLength, asm.DWord),
			asm.JEq.Imm(asm.R2, 0, "data noted"),
			asm.Add.Reg32(asm.R1, asm.R2),
			asm.LoadMem(asm.R2, regSlot, atDownload+atSent, asm.Word),
		},
		requireAfter(asm.R1, asm.R2, "retransmission"),
		asm.Instructions{asm.StoreMem(regSlot, atDownload+atSent, asm.R1, asm.Word), label("retransmission")},
		noteChange(),
		asm.Instructions{label("data noted")})
}

// readAck continues only with a segment that acknowledges a known stream. It sets regAck and varPreviousAck.
func readAck(stream int16) asm.Instructions {
	return slices.Concat(
		requireKey(stream, pass),
		asm.Instructions{
			asm.LoadMem(asm.R1, asm.RFP, varTCP+tcpFlags, asm.Byte),
			asm.And.Imm(asm.R1, flagACK),
			asm.JEq.Imm(asm.R1, 0, pass),
			asm.LoadMem(asm.R2, regSlot, stream+atAcked, asm.Word),
			asm.StoreMem(asm.RFP, varPreviousAck, asm.R2, asm.DWord),
		},
		loadField(regAck, varTCP+tcpAck, asm.Word),
		requireAfter(regAck, asm.R2, "ACK noted"),
		asm.Instructions{asm.StoreMem(regSlot, stream+atAcked, regAck, asm.Word), label("ACK noted")})
}

// requirePlainAck jumps unless the segment acknowledges something new, and says nothing that the next ACK would not repeat.
func requirePlainAck(otherwise string) asm.Instructions {
	const (
		// The data offset and all flags.
		withoutOptions = tcpHeader/4<<12 | flagACK
		withTimestamps = timestampedHeader/4<<12 | flagACK
		timestamps     = optionNOP<<24 | optionNOP<<16 | optionTimestamps<<8 | 10
	)
	return slices.Concat(
		asm.Instructions{
			asm.LoadMem(asm.R1, asm.RFP, varDataLength, asm.DWord),
			asm.JNE.Imm(asm.R1, 0, otherwise),
			asm.LoadMem(asm.R2, asm.RFP, varPreviousAck, asm.DWord),
		},
		requireAfter(regAck, asm.R2, otherwise),
		loadField(asm.R1, varTCP+tcpDataOffset, asm.Half),
		asm.Instructions{
			asm.JEq.Imm(asm.R1, withoutOptions, "plain"),
			asm.JNE.Imm(asm.R1, withTimestamps, otherwise),
			asm.LoadMem(asm.R2, asm.RFP, varTCPOffset, asm.DWord),
			asm.Add.Imm(asm.R2, tcpHeader),
			asm.Mov.Imm(asm.R4, 4),
		},
		copyFromPacket(asm.RFP, varTCP+tcpHeader), // on failure that leaves zeros
		loadField(asm.R1, varTCP+tcpHeader, asm.Word),
		asm.Instructions{asm.JNE.Imm(asm.R1, timestamps, otherwise), label("plain")})
}

// dropWithinRelease drops a client's ACK that lies strictly within one of the released spans, with two exceptions. The first one beyond
// the middle passes, so that the guest goes on if the end of the burst is lost or slow. So does the first in the tail, whose last ACK may
// be delayed. It continues with an ACK outside the span.
func dropWithinRelease(index int16) asm.Instructions {
	const length, previous, threshold, ack = asm.R1, asm.R2, asm.R3, asm.R5
	tail, outside := fmt.Sprint("tail ", index), fmt.Sprint("outside ", index)
	passIfCrossed := func(next string) asm.Instructions {
		return asm.Instructions{
			asm.JSGE.Reg32(previous, threshold, next),
			asm.JSGE.Reg32(ack, threshold, pass),
		}
	}
	return slices.Concat(
		asm.Instructions{
			// Both ACKs become offsets in the span.
			asm.LoadMem(length, regSlot, atDownload+atReleased+8*index, asm.DWord),
			asm.Mov.Reg(asm.R4, length),
			asm.RSh.Imm(asm.R4, 32),
			asm.LoadMem(previous, asm.RFP, varPreviousAck, asm.DWord),
			asm.Sub.Reg32(previous, asm.R4),
			asm.Mov.Reg32(ack, regAck),
			asm.Sub.Reg32(ack, asm.R4),
			asm.JSLE.Imm32(ack, 0, outside),
			asm.JSGE.Reg32(ack, length, outside),

			asm.Mov.Reg32(threshold, length),
			asm.RSh.Imm32(threshold, 1),
		},
		passIfCrossed(tail),
		asm.Instructions{
			asm.LoadMem(asm.R4, regSlot, atDownload+atTail, asm.Word).WithSymbol(tail),
			asm.Mov.Reg32(threshold, length),
			asm.Sub.Reg32(threshold, asm.R4),
		},
		passIfCrossed(drop),
		asm.Instructions{asm.Ja.Label(drop), label(outside)})
}

// withholdAck keeps the guest's ACK in the slot, in place of the one before. A segment that passes makes that one obsolete too.
func withholdAck() asm.Instructions {
	const (
		atState  = atWithheld + int16(unsafe.Offsetof(withheldAck{}.state))
		atLength = atWithheld + int16(unsafe.Offsetof(withheldAck{}.length))
		atFrame  = atWithheld + int16(unsafe.Offsetof(withheldAck{}.frame))
		// Offsets in struct __sk_buff of uapi/linux/bpf.h.
		skbVLANPresent, skbVLANTCI, skbVLANProtocol = 20, 24, 28
	)
	exchangeState := func(state int32) asm.Instructions { // the old one is left in R1
		exchange := asm.Xchg.Mem(regSlot, asm.R1, asm.Word, atState)
		exchange.Constant = int64(asm.Xchg >> 8) // version 0.22 of the assembler leaves it 0, which makes every atomic operation an addition
		return asm.Instructions{asm.Mov.Imm(asm.R1, state), exchange}
	}
	keep := func(from int16, to uintptr) asm.Instructions {
		return asm.Instructions{asm.LoadMem(asm.R1, regPacket, from, asm.Word), asm.StoreMem(regSlot, atWithheld+int16(to), asm.R1, asm.Word)}
	}
	return slices.Concat(
		asm.Instructions{
			asm.LoadMem(asm.R1, regSlot, atUpload+atMode, asm.Word),
			asm.JEq.Imm(asm.R1, passAll, pass),
			asm.LoadMem(asm.R1, asm.RFP, varPreviousAck, asm.DWord),
			asm.Sub.Reg32(asm.R1, regAck),
			asm.JSGT.Imm32(asm.R1, 0, pass), // it was overtaken, and replaces nothing
		},
		exchangeState(locked),
		asm.Instructions{asm.JEq.Imm(asm.R1, locked, pass)},
		requirePlainAck("supersede"),
		noteChange(),
		asm.Instructions{
			// The mode is read again under the lock, so that nothing is withheld after Thinner.Pass has looked.
			asm.LoadMem(asm.R1, regSlot, atUpload+atMode, asm.Word),
			asm.JEq.Imm(asm.R1, passAll, "supersede"),
			asm.JEq.Imm(asm.R1, withhold, "withhold"),
			asm.StoreImm(regSlot, atUpload+atMode, withhold, asm.Word),
			label("supersede"),
		},
		exchangeState(empty),
		asm.Instructions{
			asm.Ja.Label(pass),

			asm.LoadMem(asm.R4, asm.RFP, varTCPOffset, asm.DWord).WithSymbol("withhold"),
			asm.LoadMem(asm.R1, asm.RFP, varTCPLength, asm.DWord),
			asm.Add.Reg(asm.R4, asm.R1),
			asm.JGT.Imm(asm.R4, int32(len(withheldAck{}.frame)), "supersede"), // never, but the verifier does not know
			asm.StoreMem(regSlot, atLength, asm.R4, asm.Word),
			asm.Mov.Imm(asm.R2, 0),
		},
		copyFromPacket(regSlot, atFrame),
		asm.Instructions{asm.JNE.Imm(asm.R0, 0, "supersede")},
		keep(skbVLANPresent, unsafe.Offsetof(withheldAck{}.hasVLAN)),
		keep(skbVLANTCI, unsafe.Offsetof(withheldAck{}.vlanTCI)),
		keep(skbVLANProtocol, unsafe.Offsetof(withheldAck{}.vlanProtocol)),
		exchangeState(full),
		noteChange(), // again, because a mark may have found the lock taken
		asm.Instructions{asm.Ja.Label(drop)})
}

// requireKey jumps unless a stream of the slot belongs to the segment's connection.
func requireKey(stream int16, otherwise string) asm.Instructions {
	return asm.Instructions{
		asm.LoadMem(asm.R1, regSlot, stream+atKey, asm.DWord),
		asm.JNE.Reg(asm.R1, regKey, otherwise),
	}
}

// requireAfter jumps unless one sequence number comes after another. It overwrites R3.
func requireAfter(later, earlier asm.Register, otherwise string) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg32(asm.R3, later),
		asm.Sub.Reg32(asm.R3, earlier),
		asm.JSLE.Imm32(asm.R3, 0, otherwise),
	}
}

// noteChange makes the next mark look at the slot. It overwrites R1.
func noteChange() asm.Instructions {
	return asm.Instructions{
		asm.LoadMem(asm.R1, asm.RFP, varChanged, asm.DWord),
		asm.StoreImm(asm.R1, 0, 1, asm.Byte),
	}
}

// label returns an instruction that does nothing, as the target of a jump.
func label(name string) asm.Instruction { return asm.Mov.Reg(regPacket, regPacket).WithSymbol(name) }
