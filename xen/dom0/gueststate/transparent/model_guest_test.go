package transparent

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/gueststate/linux/linuxtest"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

const nic, disk, keyboard = "vif/0", "vbd/51712", "vkbd/0"

// options describe a guest. The zero value is Linux 6.1 with one vCPU, a NIC and a disk.
type options struct {
	linuxtest.Options
	vcpus, queues, ringOrder int
	devices                  []string
	gap                      int // closed ports before those of the devices
	extraWatches             int
	sharedInfo               state.Frame
	upcall, tscClock         bool
	noBlkfrontTypes          bool
	builtInWatchdog          bool
	auxiliaryClocks          bool     // the kernel has them, and none is enabled
	functions                []string // more of the kernel's
}

// guest is a Linux that has booted, and is paused.
type guest struct {
	*linuxtest.Guest
	options
	xen       *domain
	at        map[string]uint64 // symbols
	registers linux.Registers
	cpus      []*guestCPU
	frontends map[string]uint64 // struct xenbus_device
	rings     map[ringKind][]guestRing
	watches   []uint64 // struct xenbus_watch
	grants    uint32
}

type guestCPU struct {
	area, taskTop, irqTop uint64
	rip, rsp              uint64
	user                  bool
}

type guestRing struct {
	address uint64
	pages   int
	info    uint64 // struct blkfront_ring_info
}

func boot(o options) *guest {
	o.vcpus, o.queues, o.sharedInfo = cmp.Or(o.vcpus, 1), cmp.Or(o.queues, 1), cmp.Or(o.sharedInfo, 0x10)
	if o.devices == nil {
		o.devices = []string{nic, disk}
	}
	g := &guest{Guest: linuxtest.New(o.Options), options: o, grants: 8}
	g.at, g.frontends, g.rings = map[string]uint64{}, map[string]uint64{}, map[ringKind][]guestRing{}
	g.declareSymbols()
	g.declareTypes()
	g.registers, g.xen = g.Boot(), newDomain(7, g.Memory, o)
	copy(g.Memory, bytes.Repeat([]byte("low memory"), 1<<20/10))

	g.setUpXen()
	for cpu := range o.vcpus {
		g.startCPU(uint32(cpu))
	}
	g.startClock()
	first := len(g.xen.ports)
	for range o.gap {
		g.xen.open(hypercall.PortUnbound, 0, 0)
	}
	g.addWatch(g.Allocate(watchBytes), "control/shutdown", "shutdown_handler")
	for _, name := range o.devices {
		g.connect(name)
	}
	for i := range o.extraWatches {
		g.addWatch(g.Allocate(watchBytes), fmt.Sprintf("data/application/setting-%d", i), "shutdown_handler")
	}
	clear(g.xen.ports[first:][:o.gap])
	for _, p := range g.openPorts() {
		g.xen.unmask(p.Number)
	}
	g.context()
	return g
}

func (g *guest) get(address uint64) uint64          { return order.Uint64(g.Bytes(address, 8)) }
func (g *guest) put(symbol string, value uint64)    { g.PutUint64(g.at[symbol], value) }
func (g *guest) perCPU(cpu int, name string) uint64 { return g.cpus[cpu].area + g.at[name] }
func (g *guest) frame(address uint64) state.Frame   { return frameOf(g.Physical(address)) }

func (g *guest) newString(text string) uint64 {
	address := g.Allocate(len(text) + 1)
	g.Write(address, []byte(text))
	return address
}

func (g *guest) string(address uint64) string {
	text, _, _ := bytes.Cut(g.Bytes(address, 128), []byte{0})
	return string(text)
}

func (g *guest) openPorts() []hypercall.Port {
	ports, _ := g.xen.Ports(g.xen.id, nil)
	return ports
}

func (g *guest) setUpXen() {
	x, frames := g.xen, g.Allocate(64)
	_ = x.MapSharedInfo(x.id, g.sharedInfo)
	x.runstateFlag, x.params[0] = true, 2<<56|0xf3
	if g.upcall {
		x.params[0] = 1
		g.put("xen_percpu_upcall", 1)
	}
	for i := range uint64(2) {
		page := g.Allocate(state.PageBytes)
		g.Write(page, bytes.Repeat(words(eventMasked), 1024))
		g.PutUint64(g.at["event_array"]+8*i, page)
		x.eventArray = append(x.eventArray, g.frame(page))
		g.PutUint64(frames+8*i, uint64(grantFrame)+i)
		_ = x.MapGrantFrame(x.id, int(i), grantFrame+state.Frame(i))
	}
	for symbol, value := range map[string]uint64{
		"evtchn_ops": g.at["evtchn_ops_fifo"], "event_array_pages": 2, "nr_cpu_ids": uint64(g.vcpus) + 1, "watches": g.at["watches"],
		"gnttab_interface": g.at["gnttab_v1_ops"], "nr_grant_frames": 2, "xen_auto_xlat_grant_frames": frames,
	} {
		g.put(symbol, value)
	}
	g.PutUint64(g.at["__per_cpu_offset"]+8*uint64(g.vcpus), g.PerCPUOffset(g.Allocate(linuxtest.PerCPUBytes))) // a CPU that has never been online
	g.PutUint64(g.at["xenbus_frontend"]+otherendChanged, g.at["backend_changed"])
}

func (g *guest) startCPU(id uint32) {
	c := &guestCPU{area: g.Allocate(linuxtest.PerCPUBytes), rip: g.at["default_idle"]}
	c.taskTop, c.irqTop = g.Allocate(stackBytes+state.PageBytes)+stackBytes, g.Allocate(stackBytes)+stackBytes-8 // with a guard page
	c.rsp, g.cpus = c.taskTop-512, append(g.cpus, c)
	info, control := c.area+g.at["xen_vcpu_info"], g.Allocate(state.PageBytes)
	g.PutUint64(g.at["__per_cpu_offset"]+8*uint64(id), g.PerCPUOffset(c.area))
	for name, value := range map[string]uint64{
		"xen_vcpu_id": uint64(id), "xen_vcpu": info, "cpu_control_block": control, "task stack": c.taskTop, "irq stack": c.irqTop,
	} {
		g.PutUint64(c.area+g.at[name], value)
	}
	x := g.xen
	x.vcpus[id] = registeredVCPU{info: g.Physical(info), runstateArea: c.area + g.at["xen_runstate"], control: g.frame(control)}
	if g.upcall {
		x.vcpus[id].upcallVector = 0xf3
	}
	timer := x.open(hypercall.PortVIRQ, id, 0)
	x.ports[timer].priority = 0
	x.open(hypercall.PortIPI, id, 0)
	x.open(hypercall.PortIPI, id, 0)
	x.open(hypercall.PortVIRQ, id, 1)
}

// startClock lets the guest's clocks begin at zero.
func (g *guest) startClock() {
	g.schedule()
	source, cycles := g.at["xen_clocksource"], g.readXenClock(0)
	if g.put("xen_sched_clock_offset", cycles); g.tscClock {
		source, cycles = g.at["clocksource_tsc"], g.xen.tsc
	}
	for _, base := range g.readBases() {
		g.PutUint64(base, source)
		g.PutUint64(base+readBaseCycleLast, cycles)
	}
}

// talkToStore moves the indices of the xenstore ring, as any request does.
func (g *guest) talkToStore() {
	for i := range 4 {
		shared32(g.xen.page(storeFrame), 2048+4*i).Add(40)
	}
}

func (g *guest) addWatch(address uint64, path, callback string) {
	g.PutUint64(address+watchNode, g.newString(path))
	g.PutUint64(address+watchCallback, g.at[callback])
	g.PutUint64(address, g.get(g.at["watches"]))
	g.put("watches", address)
	g.watches = append(g.watches, address)
	g.talkToStore()
}

// grant lets dom0 use the page at an address.
func (g *guest) grant(address uint64, flags uint32) uint32 {
	copy(g.xen.grant(g.grants), words(grantAccess|flags, uint32(g.frame(address))))
	g.grants++
	return g.grants - 1
}

// connect does what the driver of a device does.
func (g *guest) connect(name string) {
	x, device := g.xen, g.Allocate(256)
	g.frontends[name] = device
	g.PutUint64(device+deviceNodename, g.newString("device/"+name))
	g.PutUint64(device+deviceOtherend, g.newString(x.backend(name)))
	g.addWatch(device+deviceWatch, x.backend(name)+"/state", "backend_changed")
	set := func(node string, value any) { x.store.set(x.frontend(name)+"/"+node, value) }
	addRing := func(kind ringKind, node string, pages int) {
		r := guestRing{address: g.Allocate(pages * state.PageBytes), pages: pages}
		for i := range pages {
			if ref := g.grant(r.address+uint64(i)*state.PageBytes, 0); pages > 1 {
				set(fmt.Sprint(node, i), ref)
			} else {
				set(node, ref)
			}
		}
		g.rings[kind] = append(g.rings[kind], r)
	}
	for i := range g.queues {
		queue := ""
		if g.queues > 1 && name != keyboard {
			queue = fmt.Sprintf("queue-%d/", i)
			set("multi-queue-num-queues", g.queues)
		}
		switch {
		case name == disk:
			addRing(blockRing, queue+"ring-ref", 1<<g.ringOrder)
		case strings.HasPrefix(name, "vif/"):
			addRing(transmitRing, queue+"tx-ring-ref", 1)
			addRing(receiveRing, queue+"rx-ring-ref", 1)
		case i == 0:
			addRing(keyboardRing, "page-gref", 1)
		default:
			continue
		}
		set(queue+"event-channel", x.open(hypercall.PortUnbound, uint32(i%g.vcpus), 0))
	}
	if name == disk {
		if set("protocol", "x86_64-abi"); g.ringOrder > 0 {
			set("ring-page-order", g.ringOrder)
		}
		g.addBlkfront(device)
	}
	set("state", 4)
}

func (g *guest) addBlkfront(device uint64) {
	size := ringShadows + 32<<g.ringOrder*shadowBytes
	info, rings := g.Allocate(64), g.Allocate(g.queues*size)
	g.PutUint64(device+deviceDev+driverData, info)
	g.PutUint64(info+infoRings, rings)
	g.Write(info+infoRingCount, words(uint32(g.queues), uint32(size)))
	for i := range g.rings[blockRing] {
		r := &g.rings[blockRing][i]
		r.info = rings + uint64(i*size)
		g.PutUint64(r.info+ringShared, r.address)
	}
}

// context returns the guest's HVM context, and gives it to Xen.
func (g *guest) context() []byte {
	b := appendRecord(nil, recordHead, 0, words(0x54381286, 1, 0, 0, 0, tscKHz))
	for id, c := range g.cpus {
		v := cpu{record: make([]byte, 1032)}
		for register, value := range map[int]uint64{
			cpuRIP: c.rip, cpuRSP: c.rsp, cpuRFLAGS: 0x202, cpuCS: 0x10, cpuTSC: g.xen.tsc,
			cpuCR3: g.registers.CR3, cpuCR4: g.registers.CR4, cpuLSTAR: g.registers.LSTAR,
		} {
			v.set(register, value)
		}
		if c.user {
			v.set(cpuCS, 0x33)
		}
		b = appendRecord(appendRecord(b, recordCPU, uint16(id), v.record), recordLAPIC, uint16(id), make([]byte, 1024))
	}
	g.xen.context = appendRecord(b, recordEnd, 0, nil)
	return bytes.Clone(g.xen.context)
}
