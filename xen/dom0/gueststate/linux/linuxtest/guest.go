// Package linuxtest builds the memory of a small, synthetic Linux guest for tests: page tables, VMCOREINFO, kallsyms and BTF.
//
//	g := linuxtest.New(linuxtest.Options{})
//	g.Struct("pair", 16, linuxtest.Member{Name: "second", Offset: 8, Type: g.Int(8)})
//	g.PutUint64(g.Variable("the_pair", make([]byte, 16))+8, 42)
//	k, err := linux.Open(g, g.Boot())
//
// A Guest belongs to one test and is not safe for concurrent writes. It runs no code, and it panics when it is misused.
package linuxtest

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/hypervisor/state"
)

// Options say what kind of kernel a guest has. The zero value is a kernel that linux.Open accepts.
type Options struct {
	Release    string // "6.1.0-test" if empty
	FiveLevels bool
	Isolation  bool // page table isolation, with the vCPU in user mode
	Offsets    Offsets

	NoVMCoreInfo   bool
	NoKallsyms     bool // VMCOREINFO does not name it, as before Linux 6.0
	NoVariables    bool // kallsyms has functions only
	NoBTF          bool
	WritableTables bool // as while the kernel boots
}

// Offsets is the way in which kallsyms stores addresses.
type Offsets int

const (
	// AbsolutePerCPU is that of Linux 6.1 and 6.12, whose per-CPU variables have addresses from 0 on.
	AbsolutePerCPU Offsets = iota
	// BaseRelative is that of Linux 6.17 to 6.19. From here on, per-CPU variables have addresses in the image.
	BaseRelative
	// SelfRelative is that of Linux 7.
	SelfRelative
)

// The physical layout. The first MiB is left to the test.
const (
	textStart   = 0x100000
	rodataStart = 0x120000
	dataStart   = 0x160000
	imageEnd    = 0x1a0000
	heapStart   = 0x200000

	// MemoryBytes is the size of every guest.
	MemoryBytes = 0x400000

	imageBase = 0xffffffff9a000000
	pageBytes = state.PageBytes
)

var le = binary.LittleEndian

// Guest is a guest under construction until Boot, and a linux.Memory. Its memory may be changed at any time.
type Guest struct {
	// Memory is the physical memory, from frame 0.
	Memory []byte

	options                          Options
	directMap                        uint64
	text, rodata, data, tables, heap arena
	perCPU                           arena
	root, entry, vmcoreinfoPointer   uint64 // virtual addresses
	modules                          []module
	symbols                          []symbol
	types                            btf
}

// An arena hands out the addresses below end.
type arena struct{ next, end uint64 }

func (a *arena) take(size int, alignment uint64) uint64 {
	start := (a.next + alignment - 1) &^ (alignment - 1)
	if a.next = start + uint64(max(size, 1)); a.next > a.end {
		panic("linuxtest: the guest is too small")
	}
	return start
}

// New returns a guest with only the symbols and types that linux.Open needs.
func New(o Options) *Guest {
	o.Release = cmp.Or(o.Release, "6.1.0-test")
	g := &Guest{
		Memory:    make([]byte, MemoryBytes),
		options:   o,
		directMap: 0xffff9c8040000000,
		text:      arena{imageBase + textStart, imageBase + rodataStart},
		rodata:    arena{imageBase + rodataStart, imageBase + dataStart},
		data:      arena{imageBase + dataStart, imageBase + imageEnd},
		tables:    arena{imageEnd, heapStart},
		perCPU:    arena{pageBytes, PerCPUBytes},
		types:     btf{strings: []byte{0}},
	}
	if o.FiveLevels {
		g.directMap = 0xff2d9c8040000000
	}
	g.heap = arena{g.directMap + heapStart, g.directMap + MemoryBytes}
	g.root = g.data.take(pageBytes, pageBytes)
	g.Symbol("init_top_pgt", 'D', g.root)
	g.mapKernel()

	g.Function("_stext", 16)
	g.entry = g.Function("entry_SYSCALL_64", 64).Start
	g.vmcoreinfoPointer = g.Variable("vmcoreinfo_data", make([]byte, 8))
	name := g.Struct("new_utsname", 390, Member{Name: "release", Offset: 130, Type: g.Array(g.Int(1), 65)})
	g.Struct("uts_namespace", 432, Member{Name: "name", Type: name})
	g.Write(g.Variable("init_uts_ns", make([]byte, 432))+130, []byte(o.Release))
	return g
}

// Page implements linux.Memory. The result is a part of g.Memory.
func (g *Guest) Page(f state.Frame) ([]byte, error) {
	if f >= state.Frame(len(g.Memory)/pageBytes) {
		return nil, fmt.Errorf("the guest has no frame %#x", f)
	}
	return g.Memory[f*pageBytes:][:pageBytes:pageBytes], nil
}

// Function declares a function. It begins where the one before it ends.
func (g *Guest) Function(name string, size int) linux.Range {
	start := g.text.take(size, 1)
	g.Symbol(name, 'T', start)
	return linux.Range{Start: start, End: g.text.next}
}

// Variable declares a variable and returns its address, a multiple of 64.
func (g *Guest) Variable(name string, content []byte) uint64 {
	address := g.data.take(len(content), 64)
	g.Write(address, content)
	g.Symbol(name, 'D', address)
	return address
}

// PerCPUBytes is the size of the area that a test should Allocate for each CPU's variables.
const PerCPUBytes = 8 * pageBytes

// PerCPUOffset returns the entry of __per_cpu_offset for a CPU's area.
func (g *Guest) PerCPUOffset(area uint64) uint64 { return area - g.perCPUStart() }

func (g *Guest) perCPUStart() uint64 {
	if g.options.Offsets == AbsolutePerCPU {
		return 0
	}
	return imageBase + imageEnd // not mapped: the kernel frees the original
}

// PerCPU declares a per-CPU variable and returns its offset in each CPU's area.
func (g *Guest) PerCPU(name string, size int) uint64 {
	offset := g.perCPU.take(size, 64)
	g.Symbol(name, 'A', g.perCPUStart()+offset)
	return offset
}

// Allocate returns zeroed memory in the direct map. It begins at a page if it is at least as large as one.
func (g *Guest) Allocate(size int) uint64 {
	if size >= pageBytes {
		return g.heap.take(size, pageBytes)
	}
	return g.heap.take(size, 64)
}

// Virtual returns the address in the direct map of a physical address.
func (g *Guest) Virtual(physical uint64) uint64 { return g.directMap + physical }

// Physical translates an address in the kernel image or the direct map.
func (g *Guest) Physical(virtual uint64) uint64 {
	if virtual >= imageBase {
		return virtual - imageBase
	}
	return virtual - g.directMap
}

// Bytes returns the memory at an address in the kernel image or the direct map.
func (g *Guest) Bytes(virtual uint64, size int) []byte { return g.Memory[g.Physical(virtual):][:size] }

// Write stores bytes at an address in the kernel image or the direct map.
func (g *Guest) Write(virtual uint64, content []byte) { copy(g.Bytes(virtual, len(content)), content) }

// PutUint64 is like Write for a word.
func (g *Guest) PutUint64(virtual, value uint64) { le.PutUint64(g.Bytes(virtual, 8), value) }

// PutUint32 is like Write for four bytes.
func (g *Guest) PutUint32(virtual uint64, value uint32) { le.PutUint32(g.Bytes(virtual, 4), value) }

// Boot writes the tables and returns the registers of a vCPU. Call it once, after all declarations.
func (g *Guest) Boot() linux.Registers {
	g.Symbol("_etext", 'T', g.text.next)
	g.loadModules()
	if !g.options.NoBTF {
		raw := g.types.encode()
		start := g.constant(raw)
		g.Symbol("__start_BTF", 'R', start)
		g.Symbol("__stop_BTF", 'R', start+uint64(len(raw)))
	}
	info := fmt.Sprintf("OSRELEASE=%s\nPAGESIZE=4096\nSYMBOL(_stext)=%x\nSYMBOL(init_top_pgt)=%x\n",
		g.options.Release, uint64(imageBase+textStart), g.root)
	if !g.options.NoKallsyms {
		info += g.writeKallsyms()
	}
	if !g.options.NoVMCoreInfo {
		page := g.Allocate(pageBytes)
		g.Write(page, []byte(info))
		g.PutUint64(g.vmcoreinfoPointer, page)
	}
	r := linux.Registers{CR3: g.processTable(), LSTAR: g.entry}
	if g.options.FiveLevels {
		r.CR4 = 1 << 12
	}
	return r
}

// constant appends a table to the read-only data.
func (g *Guest) constant(content []byte) uint64 {
	address := g.rodata.take(len(content), 8)
	g.Write(address, content)
	return address
}
