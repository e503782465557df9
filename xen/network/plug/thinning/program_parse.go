package thinning

import (
	"slices"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// parseIP continues only with TCP directly in IPv4 or IPv6. It leaves a digest of both addresses in regKey, which is the same in either
// direction, and sets varTCPOffset. varDataLength still includes the TCP header.
func parseIP() asm.Instructions {
	const (
		ipv4WithoutOptions = 0x45
		fragmented         = 0x3fff // "more fragments", and the offset
	)
	finish := func(addresses, header int16) (part asm.Instructions) {
		for at := addresses; at < header; at += 4 {
			part = append(part, asm.LoadMem(asm.R1, asm.RFP, varIP+at, asm.Word), asm.Xor.Reg(regKey, asm.R1))
		}
		return append(part, asm.Mov.Imm(asm.R1, ethernetHeader+int32(header)))
	}
	return slices.Concat(
		asm.Instructions{
			asm.Mov.Reg(regPacket, asm.R1),
			asm.Mov.Imm(regKey, 0),
			asm.Mov.Imm(asm.R2, macAddresses),
			asm.Mov.Imm(asm.R4, 2+ipv6Header), // the shortest segment in IPv4 has as much
		},
		copyFromPacket(asm.RFP, varEtherType),
		asm.Instructions{asm.JNE.Imm(asm.R0, 0, pass)},
		loadField(asm.R1, varEtherType, asm.Half),
		asm.Instructions{
			asm.JEq.Imm(asm.R1, unix.ETH_P_IPV6, "IPv6"),
			asm.JNE.Imm(asm.R1, unix.ETH_P_IP, pass),
			asm.LoadMem(asm.R1, asm.RFP, varIP, asm.Byte),
			asm.JNE.Imm(asm.R1, ipv4WithoutOptions, pass),
			asm.LoadMem(asm.R1, asm.RFP, varIP+ipv4Protocol, asm.Byte),
			asm.JNE.Imm(asm.R1, unix.IPPROTO_TCP, pass),
		},
		loadField(asm.R1, varIP+ipv4Fragment, asm.Half),
		asm.Instructions{asm.JSet.Imm(asm.R1, fragmented, pass)},
		loadField(asm.R2, varIP+ipv4Length, asm.Half),
		asm.Instructions{asm.Sub.Imm(asm.R2, ipv4Header)},
		finish(ipv4Addresses, ipv4Header),
		asm.Instructions{
			asm.Ja.Label("IP parsed"),

			asm.LoadMem(asm.R1, asm.RFP, varIP+ipv6NextHeader, asm.Byte).WithSymbol("IPv6"),
			asm.JNE.Imm(asm.R1, unix.IPPROTO_TCP, pass),
		},
		loadField(asm.R2, varIP+ipv6Length, asm.Half),
		finish(ipv6Addresses, ipv6Header),
		asm.Instructions{
			asm.StoreMem(asm.RFP, varTCPOffset, asm.R1, asm.DWord).WithSymbol("IP parsed"),
			asm.StoreMem(asm.RFP, varDataLength, asm.R2, asm.DWord),
		})
}

// parseTCP continues only if the lengths are plausible. It sets varTCP, varTCPLength and varDataLength.
func parseTCP() asm.Instructions {
	return slices.Concat(
		asm.Instructions{
			asm.LoadMem(asm.R2, asm.RFP, varTCPOffset, asm.DWord),
			asm.Mov.Imm(asm.R4, tcpHeader),
		},
		copyFromPacket(asm.RFP, varTCP),
		asm.Instructions{
			asm.JNE.Imm(asm.R0, 0, pass),
			asm.LoadMem(asm.R1, asm.RFP, varTCP+tcpDataOffset, asm.Byte),
			asm.RSh.Imm(asm.R1, 4),
			asm.LSh.Imm(asm.R1, 2),
			asm.JLT.Imm(asm.R1, tcpHeader, pass),
			asm.StoreMem(asm.RFP, varTCPLength, asm.R1, asm.DWord),
			asm.LoadMem(asm.R2, asm.RFP, varDataLength, asm.DWord),
			asm.Sub.Reg(asm.R2, asm.R1),
			asm.JSLT.Imm(asm.R2, 0, pass),
			asm.StoreMem(asm.RFP, varDataLength, asm.R2, asm.DWord),
		})
}

// findSlot completes regKey with the ports at two offsets of the TCP header, and sets regSlot and varChanged.
func findSlot(shared *ebpf.Map, guestPort, peerPort int16) (part asm.Instructions) {
	const fibonacci = -0x61c8864680b583eb // 2⁶⁴ divided by the golden ratio, which spreads neighbouring keys
	for _, port := range []int16{guestPort, peerPort} {
		part = append(part, asm.LoadMem(asm.R1, asm.RFP, varTCP+port, asm.Half), asm.LSh.Imm(regKey, 16), asm.Or.Reg(regKey, asm.R1))
	}
	return append(part,
		asm.LoadImm(asm.R1, fibonacci, asm.DWord),
		asm.Mul.Reg(asm.R1, regKey),
		asm.RSh.Imm(asm.R1, 64-slotBits),
		asm.LoadMapValue(asm.R2, shared.FD(), uint32(unsafe.Offsetof(table{}.changed))),
		asm.Add.Reg(asm.R2, asm.R1),
		asm.StoreMem(asm.RFP, varChanged, asm.R2, asm.DWord),
		asm.Mul.Imm(asm.R1, int32(unsafe.Sizeof(slot{}))),
		asm.LoadMapValue(regSlot, shared.FD(), uint32(unsafe.Offsetof(table{}.slots))),
		asm.Add.Reg(regSlot, asm.R1))
}

// copyFromPacket copies R4 bytes from offset R2 of the frame. R0 is 0 if it has them. It overwrites R1 to R5.
func copyFromPacket(base asm.Register, offset int16) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg(asm.R1, regPacket),
		asm.Mov.Reg(asm.R3, base),
		asm.Add.Imm(asm.R3, int32(offset)),
		asm.FnSkbLoadBytes.Call(),
	}
}

// loadField loads a number in network order from the stack.
func loadField(to asm.Register, offset int16, size asm.Size) asm.Instructions {
	return asm.Instructions{asm.LoadMem(to, asm.RFP, offset, size), asm.HostTo(asm.BE, to, size)}
}
