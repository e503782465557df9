package transparent

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// The tests run against a model: a domain as Xen keeps it (here), its xenstore and backends (model_store_test.go), and a Linux guest
// (model_guest_test.go). The numbers of hypercalls are those of Xen's headers, on purpose not the package's constants.

// Where the toolstack and the guest put the pages that are not RAM.
const (
	storeFrame   state.Frame = 0xfeffc
	consoleFrame state.Frame = 0xfefff
	grantFrame   state.Frame = 0xf0000

	storePort, consolePort = 1, 2
	tscKHz                 = 2_000_000
)

// domain implements Xen and domainMemory.
type domain struct {
	watchdogs [2]time.Duration // 0: free
	id        hypercall.Domain
	ram       []byte
	special   map[state.Frame][]byte
	looked    map[state.Frame]bool // the frames that Page was asked for
	store     *store
	vendor    string

	registered
	ports    []port // by number
	tails    map[queue]uint32
	runstate [][runstateWords]uint64
	xenstored

	context  []byte
	now, tsc uint64 // the host's clock, and the domain's time stamp counter
	pauses   int
	crashed  error
}

// registered is what a guest has told Xen, apart from its ports.
type registered struct {
	params       map[uint32]uint64
	sharedInfo   state.Frame
	eventArray   []state.Frame
	vcpus        []registeredVCPU
	runstateFlag bool
}

type registeredVCPU struct {
	info, runstateArea uint64
	control            state.Frame
	upcallVector       uint32
}

type queue struct{ vcpu, priority uint32 }

type port struct {
	hypercall.Port
	priority uint32
	last     queue // into which it was last linked
}

// newDomain returns a paused domain as the toolstack builds it.
func newDomain(id hypercall.Domain, ram []byte, o options) *domain {
	x := &domain{id: id, ram: ram, store: newStore(), vendor: "GenuineIntel", pauses: 1, now: 3600e9, ports: make([]port, 1)}
	x.special = map[state.Frame][]byte{storeFrame: make([]byte, state.PageBytes), consoleFrame: make([]byte, state.PageBytes)}
	x.looked, x.tails = map[state.Frame]bool{}, map[queue]uint32{}
	x.params = map[uint32]uint64{1: uint64(storeFrame), 2: storePort, 17: uint64(consoleFrame), 18: consolePort}
	x.vcpus, x.runstate = make([]registeredVCPU, o.vcpus), make([][runstateWords]uint64, o.vcpus)
	x.open(hypercall.PortInterdomain, 0, 0)
	x.open(hypercall.PortInterdomain, 0, 0)
	for _, name := range o.devices {
		x.addDevice(name)
	}
	return x
}

func (x *domain) page(f state.Frame) []byte {
	if page := x.special[f]; page != nil || f >= state.Frame(len(x.ram)/state.PageBytes) {
		return page
	}
	return x.ram[addressOf(f):][:state.PageBytes:state.PageBytes]
}

// at returns the rest of the page from a physical address on.
func (x *domain) at(address uint64) []byte { return x.page(frameOf(address))[address%state.PageBytes:] }

func (x *domain) Page(f state.Frame) ([]byte, error) {
	if x.looked[f] = true; x.page(f) == nil {
		return nil, fmt.Errorf("no memory at frame %#x", f)
	}
	return x.page(f), nil
}

func (x *domain) mapped() int  { return 0 }
func (x *domain) close() error { return nil }

func (x *domain) Info(hypercall.Domain) (hypercall.Info, error) {
	pages := uint64(len(x.ram) / state.PageBytes)
	return hypercall.Info{Paused: x.pauses > 0, Shutdown: x.crashed != nil, Pages: pages, SharedInfo: uint64(x.sharedInfo)}, nil
}

func (x *domain) Param(_ hypercall.Domain, index uint32) (uint64, error) { return x.params[index], nil }

func (x *domain) Policy(hypercall.Domain) (hypercall.Policy, error) {
	return hypercall.Policy{Leaves: append(make([]byte, 12), x.vendor[:4]+x.vendor[8:]+x.vendor[4:8]...)}, nil
}

func (x *domain) Ports(_ hypercall.Domain, list []hypercall.Port) ([]hypercall.Port, error) {
	for _, p := range x.ports {
		if p.Kind != hypercall.PortClosed {
			list = append(list, p.Port)
		}
	}
	return list, nil
}

func (x *domain) ContextSize(hypercall.Domain) (int, error) { return len(x.context), nil }

func (x *domain) Context(_ hypercall.Domain, buffer []byte) (int, error) {
	n := copy(buffer, x.context)
	c, err := parseContext(buffer[:n])
	for _, v := range c.cpus {
		v.set(cpuTSC, x.tsc)
	}
	return n, err
}

func (x *domain) SetContext(_ hypercall.Domain, context []byte) error {
	c, err := parseContext(context)
	if err == nil {
		x.context, x.tsc = bytes.Clone(context), c.cpus[0].get(cpuTSC)
		x.publishTime()
	}
	return err
}

func (x *domain) Pause(hypercall.Domain) error {
	x.pauses++
	return nil
}

// Unpause runs the first vCPU until it yields, if it is not in the kernel of a guest.
func (x *domain) Unpause(hypercall.Domain) error {
	if x.pauses == 0 {
		return errors.New("it is not paused")
	}
	c, err := parseContext(x.context)
	if x.pauses--; x.pauses == 0 && err == nil && int64(c.cpus[0].get(cpuRIP)) >= 0 {
		x.pass(1e6)
		x.crashed = x.execute(c)
	}
	return err
}

func (x *domain) MapSharedInfo(_ hypercall.Domain, at state.Frame) error {
	x.sharedInfo, x.special[at] = at, make([]byte, state.PageBytes)
	return nil
}

// MapGrantFrame maps a table in which the toolstack has granted the pages of xenstore and the console.
func (x *domain) MapGrantFrame(_ hypercall.Domain, index int, at state.Frame) error {
	if x.special[at] = make([]byte, state.PageBytes); index == 0 {
		copy(x.special[at], words(1, uint32(consoleFrame), 1|uint32(x.id)<<16, uint32(storeFrame)))
	}
	return nil
}

// grant returns the entry of a reference, or nil.
func (x *domain) grant(ref uint32) []byte {
	if page := x.special[grantFrame+state.Frame(ref/512)]; page != nil {
		return page[ref%512*8:][:8]
	}
	return nil
}

func (x *domain) pass(ns uint64) { x.now, x.tsc = x.now+ns, x.tsc+ns*(tscKHz/1e6) }

// publishTime tells each vCPU how to compute the host's time from its time stamp counter.
func (x *domain) publishTime() {
	for _, v := range x.vcpus {
		if v.info != 0 {
			order.PutUint64(x.at(v.info)[40:], x.tsc)
			order.PutUint64(x.at(v.info)[48:], x.now)
			copy(x.at(v.info)[56:], words(1<<31, 0))
		}
	}
}

// open takes the lowest free number.
func (x *domain) open(kind hypercall.PortKind, vcpu, source uint32) uint32 {
	n := 1 + slices.IndexFunc(x.ports[1:], func(p port) bool { return p.Kind == hypercall.PortClosed })
	if n == 0 {
		n, x.ports = len(x.ports), append(x.ports, port{})
	}
	x.ports[n].Port, x.ports[n].priority = hypercall.Port{Number: uint32(n), Kind: kind, VCPU: vcpu, Source: source}, 7
	return uint32(n)
}

// event is a port's word in the event array.
type event []byte

func (e event) has(bits uint32) bool { return order.Uint32(e)&bits != 0 }
func (e event) set(bits uint32)      { order.PutUint32(e, order.Uint32(e)|bits) }
func (e event) clear(bits uint32)    { order.PutUint32(e, order.Uint32(e)&^bits) }

func (x *domain) event(n uint32) event { return x.page(x.eventArray[n/1024])[n%1024*4:][:4] }

// raise makes an event pending, and appends it to its queue unless it is masked or in one.
func (x *domain) raise(n uint32) {
	p := &x.ports[n]
	if int(n/1024) >= len(x.eventArray) || x.vcpus[p.VCPU].control == 0 {
		return
	}
	if x.event(n).set(eventPending); x.event(n).has(eventMasked | eventLinked) {
		return
	}
	if x.event(n).set(eventLinked); x.tails[p.last] == n {
		delete(x.tails, p.last)
	}
	p.last = queue{p.VCPU, p.priority}
	tail, v := x.tails[p.last], x.vcpus[p.VCPU]
	if x.tails[p.last] = n; tail != 0 && x.event(tail).has(eventLinked) {
		x.event(tail).clear(eventLink)
		x.event(tail).set(n)
		return
	}
	control := x.page(v.control)
	order.PutUint32(control[8+4*p.priority:], n)
	if ready := event(control); !ready.has(1 << p.priority) {
		ready.set(1 << p.priority)
		x.at(v.info)[0] = 1
	}
}

func (x *domain) unmask(n uint32) {
	if x.event(n).clear(eventMasked); x.event(n).has(eventPending) {
		x.raise(n)
	}
}
