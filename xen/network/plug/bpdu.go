package plug

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// bpduAddresses are the destinations of the spanning tree's frames: that of IEEE 802.1D, and that of Cisco's PVST+.
var bpduAddresses = []net.HardwareAddr{
	{0x01, 0x80, 0xc2, 0x00, 0x00, 0x00},
	{0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcd},
}

// DropBPDUs decides whether the guest's spanning tree frames are dropped. A Linux bridge without the spanning tree forwards them, and a
// switch with BPDU guard then disables the host's port. After the redirection that follows, the other host's port gets the next one.
//
// The filter is on the queue, because the redirect has to be the NIC's first filter. It outlives the daemon. Call DropBPDUs before
// the first Lease.
func (p *Plug) DropBPDUs(drop bool) error {
	return p.locked("filter BPDUs", func() error {
		p.dropsBPDUs = drop
		if drop {
			return addBPDUFilter(p.queue)
		}
		return removeBPDUFilter(p.queue)
	})
}

// addBPDUFilter drops the BPDUs that are sent to a device with a clsact. It replaces the filter of an earlier daemon without a gap.
func addBPDUFilter(device netlink.Link) error {
	instructions := append(dropBPDUInstructions(),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_UNSPEC)).WithSymbol(notBPDU),
		asm.Return(),
	)
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "holdfast_bpdu", Type: ebpf.SchedCLS, Instructions: instructions})
	if err != nil {
		return fmt.Errorf("load a BPF program: %w", err)
	}
	defer program.Close() // the filter keeps it
	filter := bpduFilter(device)
	filter.Fd = program.FD()
	if err := netlink.FilterReplace(filter); err != nil {
		return fmt.Errorf("attach a BPF program (module cls_bpf): %w", err)
	}
	return nil
}

func removeBPDUFilter(device netlink.Link) error {
	filters, err := netlink.FilterList(device, netlink.HANDLE_MIN_EGRESS)
	isOurs := func(f netlink.Filter) bool { return f.Attrs().Priority == bpduPriority }
	if err != nil || !slices.ContainsFunc(filters, isOurs) {
		return err
	}
	return netlink.FilterDel(bpduFilter(device))
}

// bpduPriority comes before that of package thinning.
const bpduPriority = 1

// bpduFilter returns the filter without its program.
func bpduFilter(device netlink.Link) *netlink.BpfFilter {
	return &netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{
			LinkIndex: device.Attrs().Index, Parent: netlink.HANDLE_MIN_EGRESS, Priority: bpduPriority, Handle: 1, Protocol: unix.ETH_P_ALL,
		},
		Fd: -1, Name: "drop-bpdus", DirectAction: true,
	}
}

// notBPDU labels the instruction that follows dropBPDUInstructions.
const notBPDU = "not a BPDU"

// dropBPDUInstructions begin a tc program. They drop a BPDU, and go on at notBPDU with any other frame. A VLAN tag comes after the
// destination, so it makes no difference.
func dropBPDUInstructions() asm.Instructions {
	const dataOffset, dataEndOffset = 76, 80 // in struct __sk_buff
	const addressBytes = 6
	instructions := asm.Instructions{
		asm.LoadMem(asm.R2, asm.R1, dataOffset, asm.Word),
		asm.LoadMem(asm.R3, asm.R1, dataEndOffset, asm.Word),
		asm.Mov.Reg(asm.R4, asm.R2),
		asm.Add.Imm(asm.R4, addressBytes),
		asm.JGT.Reg(asm.R4, asm.R3, notBPDU), // only for the verifier: the Ethernet header is always in the linear part
		asm.Mov.Imm(asm.R4, 0),
	}
	for offset := int16(0); offset < addressBytes; offset += 2 { // a frame is aligned to only two bytes
		instructions = append(instructions,
			asm.LoadMem(asm.R3, asm.R2, offset, asm.Half),
			asm.LSh.Imm(asm.R4, 16),
			asm.Or.Reg(asm.R4, asm.R3),
		)
	}
	for _, address := range bpduAddresses {
		var value int64
		for offset := 0; offset < addressBytes; offset += 2 {
			value = value<<16 | int64(binary.NativeEndian.Uint16(address[offset:]))
		}
		instructions = append(instructions,
			asm.LoadImm(asm.R3, value, asm.DWord),
			asm.JEq.Reg(asm.R4, asm.R3, "BPDU"),
		)
	}
	return append(instructions,
		asm.Ja.Label(notBPDU),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_SHOT)).WithSymbol("BPDU"),
		asm.Return(),
	)
}
