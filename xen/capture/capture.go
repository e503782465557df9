// Package capture takes a running guest's state, again and again. First it takes all of its memory while it runs. Then
// it takes what changed since, while the guest stands still for a moment.
//
//	Open ──► Read … Changed … Read …   while the guest runs, until little is left
//	     ──► Stop ──► Take ──► GoOn    a checkpoint, as often as wanted
//
// How a guest is made to stand still depends on what it is, and stands behind Halt. The state is taken before the guest
// goes on. So in the copy its own hypercall for the suspension returns "you are somewhere new".
package capture

import (
	"context"
	"errors"
	"fmt"

	"holdfast/xen/hypercall"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/physmap"
	"holdfast/xen/internal/platform"
	"holdfast/xen/state"
	"holdfast/xen/xenstore"
)

// Halt is a way to make a guest stand still and go on.
type Halt interface {
	// Stop returns when the guest stands still, or with an error when it does not; then it runs.
	Stop(ctx context.Context) error
	// Devices returns the state of its device model, nil if it has none. The guest stands.
	Devices() ([]byte, error)
	// GoOn lets it run where it was.
	GoOn() error
	// Close gives back what the way needed.
	Close() error
}

// Guest is a running guest whose state is taken. It is not safe for concurrent use.
type Guest struct {
	xen      *hypercall.Xen
	domain   hypercall.Domain
	halt     Halt
	changed  *hypercall.Bitmap
	physmap  *physmap.Tracker
	platform *platform.Source
	context  []byte
	list     []state.Frame
	present  []state.Frame
	often    *hypercall.Kept // pages of checkpoints; they are only read, so the log of changes does not notice

	// What the last Changed learned of the balloon: it got a new target; it did so before it had reached the one before.
	retargeted, turned bool
}

// mostKept bounds how many pages stay mapped between checkpoints: 256 MiB.
const mostKept = 64 << 10

// Open has the hypervisor log what changes in the guest's memory from now on.
func Open(store *xenstore.Store, d hypercall.Domain) (*Guest, error) {
	x, err := hypercall.Open()
	if err != nil {
		return nil, err
	}
	g := &Guest{xen: x, domain: d, often: x.Keep(d, mostKept, false)}
	if err := g.begin(store); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	return g, nil
}

func (g *Guest) begin(store *xenstore.Store) (err error) {
	if g.halt, err = newHalt(g.xen, store, g.domain); err != nil {
		return err
	}
	size, err := g.xen.ContextSize(g.domain)
	if err != nil {
		return err
	}
	g.context = make([]byte, size)
	if g.platform, err = platform.NewSource(g.xen, store, g.domain); err != nil {
		return err
	}
	if err := g.xen.LogDirty(g.domain); err != nil {
		return err
	}
	if g.physmap, err = physmap.Track(g.xen, g.domain); err != nil {
		return err
	}
	if err := g.fitBitmap(); err != nil {
		return err
	}
	_, err = g.Changed()
	return err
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
	failures := []error{g.often.Close()}
	if g.halt != nil {
		failures = append(failures, g.halt.Close(), g.xen.LogOff(g.domain))
	}
	if g.platform != nil {
		failures = append(failures, g.platform.Close())
	}
	if g.changed != nil {
		failures = append(failures, g.changed.Free())
	}
	return errors.Join(append(failures, g.xen.Close())...)
}

// Stop makes the guest stand still. After an error it runs.
func (g *Guest) Stop(ctx context.Context) error { return g.halt.Stop(ctx) }

// Take adds what changed since the last Changed or Take to pages, and returns the rest of the state. The guest stands.
func (g *Guest) Take(pages *state.Pages) (state.Machine, error) {
	return g.TakeWithin(pages, func([]state.Frame) error { return nil })
}

// TakeWithin is Take, unless admit refuses the changed frames. None is mapped or copied before.
func (g *Guest) TakeWithin(pages *state.Pages, admit func(changed []state.Frame) error) (state.Machine, error) {
	if err := g.takePages(pages, admit); err != nil {
		return state.Machine{}, err
	}
	described, err := g.platform.Take()
	if err != nil {
		return state.Machine{}, err
	}
	n, err := g.xen.Context(g.domain, g.context)
	if err != nil {
		return state.Machine{}, err
	}
	devices, err := g.halt.Devices() // last: the device model saves its state meanwhile
	if err != nil {
		return state.Machine{}, err
	}
	return state.Machine{Context: append([]byte(nil), g.context[:n]...), Devices: devices, Platform: described}, nil
}

// GoOn lets the guest run again.
func (g *Guest) GoOn() error { return g.halt.GoOn() }
