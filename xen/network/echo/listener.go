package echo

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/cespare/xxhash/v2"
	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// filterPriority is one that administrators' own filters are unlikely to have.
const filterPriority = 9470

// listener is the tc filter for one address.
//
// A filter outlasts its process, so its own program only calls the one that answers, through a program array. The kernel empties such an
// array when its last descriptor is closed. What a killed process leaves therefore passes every packet on, until its successor replaces it.
type listener struct {
	address netip.Addr
	array   *ebpf.Map
	entry   *ebpf.Program
	filter  netlink.BpfFilter // LinkIndex 0: it is on no device
}

func newListener(owner string, address netip.AddrPort, tickets *ebpf.Map) (*listener, error) {
	array, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.ProgramArray, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err != nil {
		return nil, fmt.Errorf("create a BPF map: %w", err)
	}
	entry, err := load(array, instructions(address, tickets))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("load a BPF program: %w", err), array.Close())
	}
	filter := netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{
			Parent: netlink.HANDLE_MIN_INGRESS, Priority: filterPriority, Protocol: unix.ETH_P_ALL,
			Handle: uint32(xxhash.Sum64String(owner+address.String())) | 1,
		},
		Fd: entry.FD(), Name: "holdfast-barriers", DirectAction: true,
	}
	return &listener{address: address.Addr(), array: array, entry: entry, filter: filter}, nil
}

// load puts a program into the array, and returns one that calls it.
func load(array *ebpf.Map, code asm.Instructions) (*ebpf.Program, error) {
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "holdfast_echo", Type: ebpf.SchedCLS, Instructions: code})
	if err != nil {
		return nil, err
	}
	defer program.Close() // the array keeps it
	if err := array.Put(uint32(0), program); err != nil {
		return nil, err
	}
	return ebpf.NewProgram(&ebpf.ProgramSpec{Name: "holdfast_entry", Type: ebpf.SchedCLS, Instructions: asm.Instructions{
		asm.LoadMapPtr(asm.R2, array.FD()),
		asm.Mov.Imm(asm.R3, 0),
		asm.FnTailCall.Call(),
		asm.Mov.Imm(asm.R0, passOn),
		asm.Return(),
	}})
}

// attach puts the filter on the device that has the address at present.
func (l *listener) attach() error {
	device, err := deviceOf(l.address)
	if err != nil {
		return err
	}
	if device != l.filter.LinkIndex {
		l.detach()
	}
	ingress := &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: device, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}}
	if err := netlink.QdiscAdd(ingress); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add a qdisc (module sch_ingress): %w", err)
	}
	l.filter.LinkIndex = device
	if err := netlink.FilterReplace(&l.filter); err != nil {
		return fmt.Errorf("add a filter (module cls_bpf): %w", err)
	}
	return nil
}

// detach leaves the qdisc, which may have other filters.
func (l *listener) detach() {
	if l.filter.LinkIndex != 0 {
		_ = netlink.FilterDel(&l.filter) // it may be gone with its device, and does no harm if it stays
		l.filter.LinkIndex = 0
	}
}

func (l *listener) close() error {
	l.detach()
	return errors.Join(l.entry.Close(), l.array.Close())
}

// deviceOf returns the index of the Ethernet device that has an address.
func deviceOf(address netip.Addr) (int, error) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return 0, fmt.Errorf("list the addresses: %w", err)
	}
	for _, a := range all {
		if !a.Contains(address.AsSlice()) {
			continue
		}
		device, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil {
			return 0, fmt.Errorf("find the device of %v: %w", address, err)
		}
		switch kind := device.Attrs().EncapType; {
		case kind == "loopback": // it has all the addresses of its network
			return a.LinkIndex, nil
		case kind == "ether" && a.IP.Equal(address.AsSlice()):
			return a.LinkIndex, nil
		}
	}
	return 0, fmt.Errorf("no Ethernet device has the address %v", address)
}
