package transparent

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// Target rebuilds a guest's setup in its twin. It is not safe for concurrent use.
type Target struct {
	xen    Xen
	store  Store
	domain hypercall.Domain
	memory domainMemory

	encoded []byte // of setup
	setup   *setup // the newest one that Check has accepted
	arrived time.Time
}

// NewTarget takes a domain that is paused and has never run.
func NewTarget(x *hypercall.Xen, store Store, d hypercall.Domain) *Target {
	return &Target{xen: x, store: store, domain: d, memory: &mappings{xen: x, domain: d, write: true}}
}

// Check follows each transparent checkpoint. It fails, with hypervisor.ErrNotTransparent, if Restore would.
func (t *Target) Check(machine *state.Machine) error {
	t.arrived = time.Now()
	if _, err := t.accept(machine); err != nil {
		return fmt.Errorf("%w: %w", hypervisor.ErrNotTransparent, err)
	}
	return nil
}

func (t *Target) accept(machine *state.Machine) (checkpoint, error) {
	c, err := decodeCheckpoint(machine.Transparent)
	if err != nil {
		return c, err
	}
	if t.setup == nil || !bytes.Equal(c.setup, t.encoded) {
		s, err := decodeSetup(c.setup)
		if err == nil {
			err = t.checkHost(s)
		}
		if err != nil {
			return c, err
		}
		t.setup, t.encoded = s, bytes.Clone(c.setup)
	}
	if len(c.grants) != len(t.setup.GrantTable)*state.PageBytes {
		return c, errDamaged
	}
	return c, nil
}

func (t *Target) checkHost(s *setup) error {
	for index, port := range map[uint32]uint32{paramStorePort: s.StorePort, paramConsolePort: s.ConsolePort} {
		if has, err := t.xen.Param(t.domain, index); err != nil || has != uint64(port) {
			return errors.Join(err, errors.New("its event channels for xenstore and the console are not those of the guest"))
		}
	}
	for _, d := range s.Devices {
		if err := d.checkBackend(t.store, t.domain); err != nil {
			return err
		}
	}
	open, err := t.xen.Ports(t.domain, nil)
	if err != nil {
		return err
	}
	return s.checkOpen(open)
}

// Restore rebuilds the setup of the newest checkpoint, whose pages and platform the twin has. It returns the HVM context with which the
// guest must resume. Xen takes most of this only once, so after an error, which wraps hypervisor.ErrNotTransparent, the twin is void.
func (t *Target) Restore(machine *state.Machine) (context []byte, err error) {
	r := &restoration{Target: t, physical: physical{memory: t.memory}}
	context = bytes.Clone(machine.Context)
	if r.checkpoint, err = t.accept(machine); err == nil {
		r.guest, err = parseContext(context)
	}
	if err == nil {
		err = r.run()
	}
	if err = errors.Join(err, t.memory.close()); err != nil {
		return nil, fmt.Errorf("domain %d: %w: %w", t.domain, hypervisor.ErrNotTransparent, err)
	}
	return context, nil
}

// restoration is one call of Restore.
type restoration struct {
	*Target
	physical   physical
	checkpoint checkpoint
	guest      hvmContext
	stub       *stub
}

func (r *restoration) run() (err error) {
	s, p := r.setup, &r.physical
	stopped := max(s.timeAt(p, &r.guest), p.uint64(s.Clock.Newest)) // before Xen writes this host's time there
	if r.stub, err = startStub(r.xen, r.domain, p, &r.guest, s.SharedInfo); err != nil {
		return err
	}
	defer r.stub.close()
	// Events are complete before any backend can raise one, and devices before the guest watches them.
	for _, step := range []func() error{r.mapXenPages, r.bindEvents, r.connectDevices, r.registerWatches, r.continueConsole} {
		if err := errors.Join(step(), p.err); err != nil {
			return err
		}
	}
	return errors.Join(r.moveTime(stopped), p.err)
}

func (r *restoration) mapXenPages() error {
	if err := r.xen.MapSharedInfo(r.domain, r.setup.SharedInfo); err != nil {
		return err
	}
	for i, f := range r.setup.GrantTable {
		if err := r.xen.MapGrantFrame(r.domain, i, f); err != nil {
			return err
		}
	}
	grantTable(r.checkpoint.grants).restore(&r.physical, r.setup.GrantTable)
	return nil
}

// bindEvents opens the guest's ports, and gives Xen the tail of each event queue: unmasking a pending event links it. The queues themselves
// are then put back as they were, because a vCPU may be halfway through one.
func (r *restoration) bindEvents() error {
	s, p, queues := r.setup, &r.physical, newEventQueues(r.setup)
	queues.take(p)
	tails, err := queues.tails(s.Ports, s.Ports)
	if err != nil {
		return err
	}
	open, err := r.xen.Ports(r.domain, nil)
	if err != nil {
		return err
	}
	queues.maskAll(p)
	if err := r.stub.do(append(s.registrations(), s.bindings(open)...)...); err != nil {
		return err
	}
	if open, err = r.xen.Ports(r.domain, nil); err == nil {
		err = s.checkBound(open)
	}
	if err == nil {
		err = r.raise(queues, tails)
	}
	if err != nil {
		return err
	}
	queues.restore(p)
	return r.raiseLost(queues)
}

// raise makes events pending and has Xen link them, unless they are linked.
func (r *restoration) raise(queues *eventQueues, ports []uint32) error {
	var calls []call
	for _, port := range ports {
		shared32(queues.liveWord(&r.physical, port), 0).Or(eventPending)
		calls = append(calls, portCall("raise", eventUnmask, port))
	}
	return r.stub.do(calls...)
}

// raiseLost raises what the other host would have: the timers, which the guest then sets again, and the ports of backends and
// emulated devices, whose last notification may be missing. It also interrupts each vCPU. Linux ignores what is spurious.
func (r *restoration) raiseLost(queues *eventQueues) error {
	var unmasked []uint32
	for _, port := range r.setup.Ports {
		switch {
		case !isTimer(port) && port.Kind != hypercall.PortInterdomain && port.Kind != hypercall.PortPIRQ:
		case queues.word(port.Number)&eventMasked == 0:
			unmasked = append(unmasked, port.Number)
		default: // the guest sees it when it unmasks the port
			shared32(queues.liveWord(&r.physical, port.Number), 0).Or(eventPending)
		}
	}
	for _, v := range r.setup.VCPUs {
		r.physical.bytes(v.Info, infoBytes)[infoUpcallPending] = 1
	}
	if r.setup.Upcall {
		r.guest.requestInterrupt(upcallVector)
	}
	return r.raise(queues, unmasked)
}

func (r *restoration) connectDevices() error {
	for _, d := range r.setup.Devices {
		if err := d.connect(r.store, r.domain); err != nil {
			return err
		}
	}
	for _, d := range r.setup.Devices {
		if err := d.awaitBackend(r.store, r.domain); err != nil {
			return err
		}
		if err := d.copyBackend(r.store, r.domain); err != nil {
			return err
		}
		d.redirect(&r.physical)
	}
	return nil
}

func (r *restoration) registerWatches() error {
	frame, err := r.xen.Param(r.domain, paramStoreFrame)
	if err != nil {
		return err
	}
	ring := storeRing{page: r.physical.page(state.Frame(frame))}
	if r.physical.err != nil {
		return nil
	}
	ring.notify = func() error { return r.stub.do(portCall("notify", eventSend, r.setup.StorePort)) }
	return ring.register(r.setup.Watches)
}

// Where the console's page has the consumer and the producer index of its two rings: io/console.h.
const (
	consoleInput  = 3072
	consoleOutput = 3080
)

// continueConsole empties the twin's console rings at the guest's indices, because a vCPU may be about to store the next one.
func (r *restoration) continueConsole() error {
	frame, err := r.xen.Param(r.domain, paramConsoleFrame)
	if err != nil {
		return err
	}
	page, in, out := r.physical.page(state.Frame(frame)), uint64(r.checkpoint.consoleIn), uint64(r.checkpoint.consoleOut)
	shared64(page, consoleInput).Store(in<<32 | in)
	shared64(page, consoleOutput).Store(out<<32 | out)
	return nil
}

// moveTime lets the guest's clocks continue from the other host's time stopped, as after a pause since the checkpoint arrived.
func (r *restoration) moveTime(stopped uint64) error {
	s, p := r.setup, &r.physical
	var calls []call
	for _, v := range s.VCPUs {
		calls = append(calls, v.call("read the runstate", vcpuGetRunstate, make([]byte, 8*runstateWords)))
	}
	if err := r.stub.do(calls...); err != nil {
		return err
	}
	for i, v := range s.VCPUs {
		v.moveRunstate(p, calls[i].data)
	}
	own, err := readContext(r.xen, r.domain)
	if err != nil {
		return err
	}
	gap := uint64(min(time.Since(r.arrived), longestGap))
	s.Clock.move(p, stopped+gap, s.timeAt(p, &own))
	r.guest.advanceTSC(gap)
	return nil
}

func readContext(x Xen, d hypercall.Domain) (hvmContext, error) {
	size, err := x.ContextSize(d)
	if err != nil {
		return hvmContext{}, err
	}
	b := make([]byte, size)
	if size, err = x.Context(d, b); err != nil {
		return hvmContext{}, err
	}
	return parseContext(b[:size])
}
