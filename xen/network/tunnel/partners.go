package tunnel

import (
	"errors"
	"fmt"
	"sync"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// WireGuard proves that a packet comes from the host whose address it has, but VXLAN ignores that address: any host of the pool could
// send frames into any tunnel. So a filter on the WireGuard device looks up each packet's VNI in a map, which has the address of that
// tunnel's other end. Filter and map live as long as the device.

// mostTunnels is the size of the map. Nothing removes the entries of closed tunnels, so a full map drops the least recently used one.
const mostTunnels = 1 << 14

// attaching keeps tunnels that open at the same time from each attaching a map.
var attaching sync.Mutex

// partnersOn returns the map of a device's filter, which it attaches if there is none.
func partnersOn(device int) (*ebpf.Map, error) {
	attaching.Lock()
	defer attaching.Unlock()
	filters, err := netlink.FilterList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: device}}, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return nil, err
	}
	for _, filter := range filters {
		if f, is := filter.(*netlink.BpfFilter); is && f.Name == filterName {
			return mapOf(ebpf.ProgramID(f.Id))
		}
	}
	partners, err := ebpf.NewMap(&ebpf.MapSpec{Name: "holdfast_peers", Type: ebpf.LRUHash, KeySize: 4, ValueSize: 16, MaxEntries: mostTunnels})
	if err != nil {
		return nil, fmt.Errorf("create a BPF map: %w", err)
	}
	if err := attachFilter(device, partners); err != nil {
		return nil, errors.Join(err, partners.Close())
	}
	return partners, nil
}

func mapOf(id ebpf.ProgramID) (*ebpf.Map, error) {
	program, err := ebpf.NewProgramFromID(id)
	if err != nil {
		return nil, err
	}
	defer program.Close()
	info, err := program.Info()
	if err != nil {
		return nil, err
	}
	maps, _ := info.MapIDs()
	if len(maps) != 1 {
		return nil, fmt.Errorf("the filter %s has %d maps", filterName, len(maps))
	}
	return ebpf.NewMapFromID(maps[0])
}

const filterName = "only-partners"

func attachFilter(device int, partners *ebpf.Map) error {
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "holdfast_peers", Type: ebpf.SchedCLS, Instructions: filterInstructions(partners)})
	if err != nil {
		return fmt.Errorf("load a BPF program: %w", err)
	}
	defer program.Close() // the filter keeps it
	err = netlink.QdiscAdd(&netlink.Clsact{
		QdiscAttrs: netlink.QdiscAttrs{LinkIndex: device, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT},
	})
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add a clsact (module sch_ingress): %w", err)
	}
	err = netlink.FilterReplace(&netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{LinkIndex: device, Parent: netlink.HANDLE_MIN_INGRESS, Priority: 1, Handle: 1, Protocol: unix.ETH_P_ALL},
		Fd:          program.FD(), Name: filterName, DirectAction: true,
	})
	if err != nil {
		return fmt.Errorf("attach a BPF program (module cls_bpf): %w", err)
	}
	return nil
}

// filterInstructions returns the filter's program. It also drops extension headers, behind which VXLAN could hide. No host sends any,
// because the device's MTU needs no fragments.
func filterInstructions(partners *ebpf.Map) asm.Instructions {
	// The headers of IPv6, UDP and VXLAN are copied to the end of the stack. These are the places of their fields there.
	const (
		headerBytes = 40 + 8 + 8
		headers     = -headerBytes
		nextHeader  = headers + 6
		source      = headers + 8
		port        = headers + 40 + 2
		vni         = headers + 40 + 8 + 4
	)
	return asm.Instructions{
		asm.Mov.Imm(asm.R2, 0),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, headers),
		asm.Mov.Imm(asm.R4, headerBytes),
		asm.FnSkbLoadBytes.Call(),
		asm.JNE.Imm(asm.R0, 0, "drop"),

		asm.LoadMem(asm.R1, asm.RFP, nextHeader, asm.Byte),
		asm.JEq.Imm(asm.R1, unix.IPPROTO_ICMPV6, "pass"),
		asm.JNE.Imm(asm.R1, unix.IPPROTO_UDP, "drop"),
		asm.LoadMem(asm.R1, asm.RFP, port, asm.Half),
		asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.JNE.Imm(asm.R1, innerPort, "pass"),

		asm.LoadMapPtr(asm.R1, partners.FD()),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, vni),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "drop"),
		asm.LoadMem(asm.R1, asm.R0, 0, asm.DWord),
		asm.LoadMem(asm.R2, asm.RFP, source, asm.DWord),
		asm.JNE.Reg(asm.R1, asm.R2, "drop"),
		asm.LoadMem(asm.R1, asm.R0, 8, asm.DWord),
		asm.LoadMem(asm.R2, asm.RFP, source+8, asm.DWord),
		asm.JNE.Reg(asm.R1, asm.R2, "drop"),

		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_UNSPEC)).WithSymbol("pass"),
		asm.Return(),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_SHOT)).WithSymbol("drop"),
		asm.Return(),
	}
}
