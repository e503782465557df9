// Package capture takes a running guest's state, again and again. First it takes all of its memory while it runs. Then
// it takes what changed since, while the guest stands still for a moment.
//
//	Open ──► Read … Changed … Read …   while the guest runs, until little is left
//	     ──► Stop ──► Take ──► GoOn    a checkpoint, as often as wanted
//
// How a guest is made to stand still depends on what it is, and stands behind Halt. The state is taken before the guest
// goes on. So in the copy its own hypercall for the suspension returns "you are somewhere new".
//
// A Linux guest need not suspend itself if its kernel is verified: see package transparent. Each checkpoint that cannot be taken in that
// way falls back to the Halt. A transparent checkpoint of an HVM guest leaves an unchanged device model running: see reuse.go.
package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/xen/dom0/gueststate/physmap"
	"holdfast/xen/dom0/gueststate/platform"
	"holdfast/xen/dom0/gueststate/transparent"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// Halt is a way to make a guest stand still and go on.
type Halt interface {
	// Stop returns when the guest stands still, or with an error when it does not; then it runs.
	Stop(ctx context.Context) error
	// Devices returns the state of its device model, nil if it has none. The guest stands.
	Devices() ([]byte, error)
	// Resume lets it run where it was.
	Resume() error
	// Close gives back what the way needed.
	Close() error
}

// Guest is a running guest whose state is taken. It is not safe for concurrent use.
type Guest struct {
	xen      *hypercall.Xen
	domain   hypercall.Domain
	halt     Halt
	log      dirtyLog
	unseen   bool // the log was read, and physmap has not heard what it had
	physmap  *physmap.Tracker
	platform *platform.Source
	context  []byte // for the next Take, which gives it away
	list     []state.Frame
	present  []state.Frame
	marked   []state.Frame   // by MarkDirty, for the next Changed
	often    *hypercall.Kept // pages of checkpoints; they are only read, so the log of changes does not notice

	contextBytes int
	page         func(i int) []byte // often.Nth; a method value is allocated where it is made
	housekeeper  housekeeper        // owns often while the guest runs

	// What the last Changed learned of the balloon: it got a new target; it did so before it had reached the one before.
	retargeted, turned bool

	model     devices // nil: it has no device model
	reuser    *reuser // the freezer of unnoticed; nil like model
	unnoticed unnoticed
	keepLog   func(pages int, may bool) bool // nil: every checkpoint cleans the log
	method    hypervisor.Method              // of the last Stop
	reason    string
}

// mostKeptPVH bounds how many pages a PVH dom0 keeps mapped between checkpoints: 256 MiB.
const mostKeptPVH = 64 << 10

// Open has the hypervisor log what changes in the guest's memory from now on.
func Open(store *xenstore.Store, d hypercall.Domain) (*Guest, error) {
	x, err := hypercall.Open()
	if err != nil {
		return nil, err
	}
	g := &Guest{xen: x, domain: d, log: dirtyLog{xen: x, domain: d}, often: x.Keep(d, x.MostKept(mostKeptPVH), false)}
	g.page = g.often.Nth
	if err := g.begin(store); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	return g, nil
}

func (g *Guest) begin(store *xenstore.Store) (err error) {
	if g.halt, err = newHalt(g.xen, store, g.domain); err != nil {
		return err
	}
	if err := g.beginTransparent(store); err != nil {
		return err
	}
	if g.contextBytes, err = g.xen.ContextSize(g.domain); err != nil {
		return err
	}
	if g.platform, err = platform.NewSource(g.xen, store, g.domain); err != nil {
		return err
	}
	if err := g.xen.LogDirty(g.domain); err != nil {
		return err
	}
	if g.physmap, err = physmap.Track(g.xen, g.domain, g.often.Close); err != nil {
		return err
	}
	g.housekeeper.search = func(cancel <-chan struct{}) error {
		if g.model != nil {
			g.model.PrepareNext()
		}
		return g.physmap.Search(cancel)
	}
	_, err = g.ChangedSet()
	return err
}

func (g *Guest) beginTransparent(store *xenstore.Store) error {
	source, err := transparent.NewSource(g.xen, store, g.domain)
	if err != nil {
		return err
	}
	g.unnoticed = unnoticed{freezer: pauser{g.xen, g.domain}, source: source, context: g.readContext}
	if hvm, is := g.halt.(*emulated); is {
		g.model = hvm.model
		g.reuser = &reuser{
			pauser:    pauser{g.xen, g.domain},
			suspender: &suspender{xen: g.xen, store: store, domain: g.domain, model: hvm.model},
			model:     hvm.model,
			watch:     func() (requestMarks, error) { return g.watchModel(store) },
		}
		g.unnoticed.freezer = g.reuser
	}
	return nil
}

// newHalt returns the way that fits a guest.
func newHalt(x *hypercall.Xen, store *xenstore.Store, d hypercall.Domain) (Halt, error) {
	info, err := x.Info(d)
	if err != nil {
		return nil, err
	}
	willing := newCooperative(x, store, d)
	if info.Emulated {
		return newEmulated(willing)
	}
	drivers, err := x.HasDrivers(d)
	if err == nil && !drivers {
		err = fmt.Errorf("domain %d: %w; without them it needs type=\"hvm\"", d, hypervisor.ErrBoots)
	}
	if err != nil {
		return nil, err
	}
	return willing, nil
}

// Close ends the log. The guest runs on.
func (g *Guest) Close() error {
	failures := []error{g.housekeeper.stop(), g.often.Close()}
	if g.halt != nil {
		failures = append(failures, g.halt.Close(), g.xen.LogOff(g.domain))
	}
	if g.unnoticed.source != nil {
		failures = append(failures, g.unnoticed.source.Close())
	}
	if g.reuser != nil {
		failures = append(failures, g.reuser.close())
	}
	if g.platform != nil {
		failures = append(failures, g.platform.Close())
	}
	return errors.Join(append(failures, g.log.close(), g.xen.Close())...)
}

// Stop makes the guest stand still. After an error it runs.
func (g *Guest) Stop(ctx context.Context) error {
	err := g.prepare()
	if err == nil {
		err = g.stopAwake(ctx)
	}
	if err != nil {
		g.housekeeper.resume(g.often) // GoOn will not follow
	}
	return err
}

// mostSpare bounds the room that lists get ahead of need: 4 MiB in all. The last list may have been far longer.
const mostSpare = 64 << 10

// prepare does what Take would otherwise do while the guest is suspended. The lists get room for twice the last checkpoint.
func (g *Guest) prepare() error {
	if err := g.housekeeper.stop(); err != nil {
		return err
	}
	room := min(max(2*len(g.list), hypercall.Batch), mostSpare)
	g.list, g.present = slices.Grow(g.list[:0], room), slices.Grow(g.present[:0], room)
	g.log.frames = slices.Grow(g.log.frames, max(room-len(g.log.frames), 0))
	g.often.Reserve(room)
	g.fitContext()
	return g.log.fit(g.physmap.End())
}

func (g *Guest) fitContext() {
	if g.context == nil {
		g.context = make([]byte, g.contextBytes)
	}
}

// Take adds what changed since the last Changed or Take to pages, and returns the rest of the state. The guest stands.
func (g *Guest) Take(pages *state.Pages) (state.Machine, error) {
	return g.TakeWithin(pages, func([]state.Frame) error { return nil })
}

// TakeWithin is Take, unless admit refuses the changed frames. None is mapped or copied before.
func (g *Guest) TakeWithin(pages *state.Pages, admit func(changed []state.Frame) error) (state.Machine, error) {
	first := pages.Len()
	if err := g.takePages(pages, admit); err != nil {
		return state.Machine{}, err
	}
	described, err := g.platform.Take()
	if err != nil {
		return state.Machine{}, err
	}
	machine := state.Machine{Context: g.unnoticed.stopped, Platform: described}
	if machine.Context != nil {
		machine.Transparent = g.unnoticed.source.Encode()
	}
	if g.modelRuns() {
		if machine.Devices, err = g.reuseDevices(pages, first, admit); err != nil {
			return state.Machine{}, err
		}
	}
	modelStopped := g.model != nil && !g.modelRuns()
	if machine.Context == nil || modelStopped { // a device model changes the interrupt controllers until it has stopped
		if machine.Context, err = g.readContext(); err != nil {
			return state.Machine{}, err
		}
	}
	if modelStopped {
		if machine.Devices, err = g.halt.Devices(); err != nil { // last: the device model saves its state meanwhile
			return state.Machine{}, err
		}
	}
	g.context = nil
	return machine, nil
}

// readContext returns the guest's HVM context, which is valid until the next call.
func (g *Guest) readContext() ([]byte, error) {
	g.fitContext()
	n, err := g.xen.Context(g.domain, g.context)
	return g.context[:n:n], err
}

// Resume lets the guest run again. Mappings are then evicted in the background, so that sending the checkpoint does not wait for it.
func (g *Guest) Resume() error {
	err := g.resume()
	g.housekeeper.start(g.often)
	return err
}
