package transparent

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// Source describes a guest at each transparent checkpoint. It is not safe for concurrent use.
//
//	Ready ──► the caller pauses the guest ──► Inspect ──► Snapshot ──► Frames, Patch, Encode
type Source struct {
	xen    Xen
	store  Store
	domain hypercall.Domain

	verifier verifier
	reloaded bool // the tables were read again, for a block driver that was loaded late
	memory   domainMemory
	pages    uint64 // that the domain had when memory was last emptied

	storeFrame, consoleFrame state.Frame
	storeSeen                [4]uint32 // the position of its xenstore rings at the last UsedStore
	devices                  []string  // that the twin has; nil: those of the next description

	kernel  *kernel
	known   *known // nil: the guest has to be described anew
	ports   []hypercall.Port
	settled []hypercall.Port // the ports when all linked events were last known to be in the queue of their own vCPU
	stack   []byte
	current checkpoint
}

// known is a guest's description, for as long as its signature stays the same.
type known struct {
	*description
	signature signature
	encoded   []byte
	rings     []*ring
	queues    *eventQueues
}

// signature changes with all that a description has, except for the ports. A guest hears of devices, and makes watches, through xenstore.
type signature struct {
	store                  [4]uint32
	grantPages, eventPages uint32
	clockSource, newestIRQ uint64
	auxiliaryClocks        bool
	preempts               bool
	online                 int
	watchdog               uint32
}

// NewSource costs nothing until the first call of Ready.
func NewSource(x *hypercall.Xen, store Store, d hypercall.Domain) (*Source, error) {
	memory := &mappings{xen: x, domain: d}
	return newSource(x, store, d, memory, func() func() (*kernel, error) { return prepareLoad(x, d, memory) })
}

func newSource(x Xen, store Store, d hypercall.Domain, memory domainMemory, prepare func() func() (*kernel, error)) (*Source, error) {
	s := &Source{xen: x, store: store, domain: d, memory: memory, verifier: verifier{prepare: prepare}, stack: make([]byte, stackBytes)}
	storeFrame, err := x.Param(d, paramStoreFrame)
	if err != nil {
		return nil, err
	}
	consoleFrame, err := x.Param(d, paramConsoleFrame)
	s.storeFrame, s.consoleFrame = state.Frame(storeFrame), state.Frame(consoleFrame)
	return s, err
}

// Close gives back the guest's pages.
func (s *Source) Close() error {
	s.verifier.running.Wait()
	return s.memory.close()
}

// Ready precedes each attempt, and never waits. It fails unless the guest's kernel is verified. It fails with ErrBusy while the guest handles
// a xenstore watch. That may be an earlier request to suspend, and only who knows that may resume it.
func (s *Source) Ready() error {
	k, err := s.verifier.current()
	if k != s.kernel {
		s.kernel, s.known = k, nil
	}
	if err != nil {
		return err
	}
	return k.checkLocks([]lock{k.watchHandler})
}

// Verifying reports whether the first attempt to verify the kernel is under way.
func (s *Source) Verifying() bool { return s.verifier.first() }

// NewTwin says that later checkpoints go to a twin with the devices that the guest has then.
func (s *Source) NewTwin() { s.devices, s.known = nil, nil }

// mostMappings bounds the pages that stay mapped between checkpoints. Most are kernel stacks, and their page tables.
const mostMappings = 512

// Inspect checks that the paused guest could resume elsewhere from its HVM context. An error that does not wrap ErrBusy will last.
func (s *Source) Inspect(context []byte) error {
	c, err := parseContext(context)
	if err != nil {
		return err
	}
	if c.cpus[0].get(cpuLSTAR) != s.kernel.syscall {
		s.verifier.reject(errKernelChanged)
		return errKernelChanged
	}
	info, err := s.xen.Info(s.domain)
	if err == nil && (info.Pages != s.pages || s.memory.mapped() > mostMappings) { // a frame may have other memory by now
		s.pages, err = info.Pages, s.memory.close()
	}
	if err != nil {
		return err
	}
	if info.Dying || info.Shutdown && info.Reason != hypercall.Suspended {
		return errors.New("it has shut down")
	}
	if err := s.kernel.checkLocks(s.kernel.locks); err != nil {
		return err
	}
	if err := s.update(&c, &info); err != nil {
		return err
	}
	for _, online := range c.cpus {
		perCPU, found := s.known.perCPU[online.id]
		if !found {
			return fmt.Errorf("its kernel does not know its vCPU %d", online.id)
		}
		if err := s.kernel.checkCPU(online, perCPU, s.stack); err != nil {
			return err
		}
	}
	return nil
}

// update describes the guest again if anything has changed.
func (s *Source) update(c *hvmContext, info *hypercall.Info) (err error) {
	k, p, v := s.kernel, &physical{memory: s.memory}, &virtual{space: s.kernel.space}
	position, idle := storePosition(p.page(s.storeFrame))
	now := signature{
		store: position, grantPages: v.uint32(k.grantPages), eventPages: v.uint32(k.eventPages), online: len(c.cpus),
		clockSource: v.uint64(k.clock.readBases[0] + k.clock.source), newestIRQ: k.irqs.newest(v), auxiliaryClocks: k.clock.usesAuxiliary(v),
		preempts: k.clock.preempts(v), watchdog: k.watchdog.timer(v),
	}
	if err := errors.Join(p.err, v.err); err != nil {
		return err
	}
	if !idle {
		return fmt.Errorf("%w: it was talking to xenstore", ErrBusy)
	}
	if s.known != nil && s.known.signature == now {
		return nil
	}
	s.known = nil
	next := &known{signature: now}
	if next.description, err = k.describe(); err != nil {
		return err
	}
	next.Watchdog = now.watchdog
	next.SharedInfo, next.queues = state.Frame(info.SharedInfo), newEventQueues(&next.setup)
	if err := errors.Join(s.describeParams(&next.setup), s.describeDevices(next)); err != nil {
		return err
	}
	s.known = next
	return nil
}

func (s *Source) describeParams(into *setup) error {
	callback, callbackErr := s.xen.Param(s.domain, paramCallback)
	store, storeErr := s.xen.Param(s.domain, paramStorePort)
	console, consoleErr := s.xen.Param(s.domain, paramConsolePort)
	into.Callback, into.StorePort, into.ConsolePort = callback, uint32(store), uint32(console)
	return errors.Join(callbackErr, storeErr, consoleErr)
}

func (s *Source) describeDevices(next *known) error {
	names, err := listDevices(s.store, s.domain)
	if err != nil {
		return err
	}
	if s.devices == nil {
		s.devices = append([]string{}, names...)
	}
	if !slices.Equal(names, s.devices) {
		return errors.New("its devices have changed since its twin was created")
	}
	p := &physical{memory: s.memory}
	if s.takeGrants(p, next.GrantTable); p.err != nil {
		return p.err
	}
	for i := range next.Devices {
		d := &next.Devices[i]
		if err := d.readNodes(s.store, s.domain); err != nil {
			return err
		}
		rings, err := d.rings(s.current.grants)
		switch {
		case err != nil || d.kind() != "vbd":
		case s.kernel.blkfront != nil:
			err = s.kernel.attachShadows(next.frontends[d.Name], rings)
		case !s.reloaded:
			s.reloaded = true
			s.verifier.start()
		}
		if err != nil {
			return err
		}
		next.rings = append(next.rings, rings...)
	}
	return nil
}

func (s *Source) takeGrants(p *physical, frames []state.Frame) {
	s.current.grants = s.current.grants[:0]
	for _, f := range frames {
		s.current.grants = append(s.current.grants, p.page(f)...)
	}
}

// Snapshot copies what Xen and the backends keep changing. It follows an Inspect that has succeeded, and may be repeated after ErrDraining.
func (s *Source) Snapshot() (err error) {
	k, p := s.known, &physical{memory: s.memory}
	s.takeGrants(p, k.GrantTable)
	k.queues.take(p)
	for _, r := range k.rings {
		if err := r.take(p, s.current.grants); err != nil {
			return err
		}
	}
	if s.ports, err = s.xen.Ports(s.domain, s.ports[:0]); err != nil {
		return err
	}
	if !k.queues.unchanged(p) {
		return fmt.Errorf("%w: events kept arriving", ErrDraining)
	}
	if k.encoded == nil || !slices.Equal(s.ports, k.Ports) {
		k.Ports, k.encoded = slices.Clone(s.ports), nil
		if err := k.checkPorts(); err != nil {
			return err
		}
		if k.encoded, err = json.Marshal(&k.setup); err != nil {
			return err
		}
	}
	if _, err := k.queues.tails(k.Ports, s.settled); err != nil {
		s.settle(k)
		return err
	}
	console := p.page(s.consoleFrame)
	s.settled, s.current.setup = k.Ports, k.encoded
	s.current.consoleIn, s.current.consoleOut = order.Uint32(console[consoleInput:]), order.Uint32(console[consoleOutput+4:])
	return p.err
}

// settle notes the ports that are in no queue now. From here on they are linked into that of their present vCPU.
func (s *Source) settle(k *known) {
	s.settled = slices.DeleteFunc(slices.Clone(k.Ports), func(p hypercall.Port) bool {
		return k.queues.word(p.Number)&eventLinked != 0 && !slices.Contains(s.settled, p)
	})
}

// Frames appends the frames that belong to this checkpoint although Xen's dirty log may lack them. It is called once, after Snapshot.
func (s *Source) Frames(frames []state.Frame) ([]state.Frame, error) {
	k, unknownReads := s.known, false
	frames = append(frames, k.queues.frames...)
	for _, v := range k.VCPUs {
		frames = append(frames, frameOf(v.Info))
	}
	for _, r := range k.rings {
		frames = append(append(frames, r.frames...), r.readInto...)
		unknownReads = unknownReads || r.kind == blockRing && r.shadow == nil && r.mayHaveResponses()
	}
	if !unknownReads {
		return frames, nil
	}
	p := &physical{memory: s.memory}
	s.takeGrants(p, k.GrantTable) // again: a backend may have mapped a page, and answered, since the first copy
	return grantTable(s.current.grants).appendMapped(frames), p.err
}

// Patch calls replace with each page that the checkpoint must have as Snapshot has left it, not as it is now.
func (s *Source) Patch(replace func(f state.Frame, page []byte)) {
	for i, f := range s.known.queues.frames {
		replace(f, s.known.queues.page(i))
	}
	for _, r := range s.known.rings {
		for i, f := range r.frames {
			replace(f, r.copied[i*state.PageBytes:][:state.PageBytes])
		}
	}
}

// UsedStore reports whether the guest has used xenstore between the last call and the last Inspect.
func (s *Source) UsedStore() bool {
	used := s.known.signature.store != s.storeSeen
	s.storeSeen = s.known.signature.store
	return used
}

// Encode returns state.Machine.Transparent.
func (s *Source) Encode() []byte { return s.current.encode() }
