// Package conformance is what the daemon relies on in a hypervisor, as tests. The same checks run against the fakes, here, and against
// Xen: TestConformance of package dom0, which package lab runs on an emulated host.
//
// A check says what Xen does. Where a fake differs, change the fake.
package conformance

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// Subject is a host on which nothing is remembered yet.
type Subject struct {
	// Open returns its hypervisor as a new daemon gets it.
	Open func() (hypervisor.Hypervisor, error)
	// Guest has one NIC and Xen's drivers. A domain with its name is destroyed.
	Guest hypervisor.Definition
	// Booted reports whether the guest is up. nil: it is at once.
	Booted func() bool
	// ForgetsStops is set for a fake that does not model Domain.RecordStop.
	ForgetsStops bool
}

// Run runs each check as a subtest. with sets a host up, and calls check with it.
func Run(t *testing.T, with func(t *testing.T, check func(*testing.T, Subject))) {
	for _, c := range []struct {
		name  string
		check func(*host)
	}{
		{"a domain is remembered for the next daemon", remembered},
		{"a new domain replaces one with its name", replaced},
		{"a destroyed domain is gone and forgotten", destroyed},
		{"a recorded stop outlasts the daemon, but not the domain", stopRecorded},
		{"a guest that powers off stays until it is destroyed", poweredOff},
		{"a guest is suspended for a checkpoint", suspended},
		{"the next daemon resumes a suspended guest", resumed},
		{"frames that are marked dirty are taken again", markedDirty},
		{"a checkpoint can be refused", refused},
		{"a NIC holds a limited number of marks", marks},
	} {
		t.Run(c.name, func(t *testing.T) {
			with(t, func(t *testing.T, s Subject) {
				h := &host{T: t, Subject: s}
				h.open()
				defer h.close()
				c.check(h)
			})
		})
	}
}

// timeout allows for a guest's boot on an emulated host.
const timeout = 5 * time.Minute

var launching = hypervisor.Memory{VM: 1, Role: hypervisor.Launching, Gen: 3}

type host struct {
	*testing.T
	Subject
	hypervisor hypervisor.Hypervisor
}

func (h *host) open() {
	var err error
	h.hypervisor, err = h.Open()
	require.NoError(h, err)
}

func (h *host) restartDaemon() {
	require.NoError(h, h.hypervisor.Close())
	h.open()
}

func (h *host) close() {
	if d := h.find(); d != nil {
		require.NoError(h, d.Destroy(h.Context()))
	}
	require.NoError(h, h.hypervisor.Close())
}

func (h *host) await(what string, holds func() bool) {
	h.Helper()
	for deadline := time.Now().Add(timeout); !holds(); time.Sleep(100 * time.Millisecond) {
		require.True(h, time.Now().Before(deadline), "waited in vain until %s", what)
	}
}

func (h *host) create() hypervisor.Domain {
	d, err := h.hypervisor.Create(h.Context(), h.Guest, launching)
	require.NoError(h, err)
	return d
}

func (h *host) boot() hypervisor.Domain {
	d := h.create()
	require.NoError(h, d.Run())
	h.await("the guest is up", func() bool { return h.Booted == nil || h.Booted() })
	return d
}

func (h *host) find() hypervisor.Domain {
	d, err := h.hypervisor.Find(h.Guest.Name)
	require.NoError(h, err)
	return d
}

func (h *host) state(d hypervisor.Domain) hypervisor.Ending {
	ending, err := d.State()
	require.NoError(h, err)
	return ending
}

func (h *host) memories() (all []hypervisor.Memory) {
	found, err := h.hypervisor.Remembered()
	require.NoError(h, err)
	for _, r := range found {
		require.Equal(h, h.Guest.Name, r.Name)
		all = append(all, r.Memory)
	}
	return all
}

func (h *host) requireListed(want bool) {
	if lister, is := h.hypervisor.(hypervisor.Lister); is {
		names, err := lister.Domains()
		require.NoError(h, err)
		require.Equal(h, want, slices.Contains(names, h.Guest.Name))
	}
	if meter, is := h.hypervisor.(hypervisor.CPUMeter); is {
		times, err := meter.CPUTimes()
		require.NoError(h, err)
		require.Equal(h, want, slices.ContainsFunc(times, func(t hypervisor.CPUTime) bool { return t.Name == h.Guest.Name }))
	}
}

// watch returns a function that waits until the hypervisor has reported an end since then.
func (h *host) watch() (await func()) {
	var told atomic.Bool
	require.NoError(h, h.hypervisor.Watch(func() { told.Store(true) }))
	time.Sleep(time.Second) // xenstore fires a new watch once, which proves nothing
	told.Store(false)
	return func() { h.await("the end is reported", told.Load) }
}

// withSource calls use with the source of a guest that has booted.
func (h *host) withSource(use func(hypervisor.Domain, hypervisor.Source)) {
	d := h.boot()
	s, err := d.Source()
	require.NoError(h, err)
	defer func() { require.NoError(h, s.Close()) }()
	use(d, s)
}

func (h *host) stop(s hypervisor.Source) {
	ctx, cancel := context.WithTimeout(h.Context(), timeout)
	defer cancel()
	require.NoError(h, s.Stop(ctx))
}

func remembered(h *host) {
	require.Nil(h, h.find())
	d := h.create()
	require.Equal(h, []hypervisor.Memory{launching}, h.memories())
	h.requireListed(true)

	instance := hypervisor.Memory{VM: launching.VM, Role: hypervisor.Instance, Gen: 4}
	require.NoError(h, d.Remember(instance))
	h.restartDaemon()
	require.Equal(h, []hypervisor.Memory{instance}, h.memories())
	require.Equal(h, hypervisor.Alive, h.state(h.find()), "a domain that has never run")
}

func replaced(h *host) {
	old, d := h.create(), h.create()
	h.await("the old domain is gone", func() bool { return h.state(old) == hypervisor.Crashed })
	require.NoError(h, old.Destroy(h.Context()))
	require.Equal(h, hypervisor.Alive, h.state(d), "the old handle does not reach the new domain")
	require.Equal(h, []hypervisor.Memory{launching}, h.memories())
}

func destroyed(h *host) {
	d, reported := h.boot(), h.watch()
	require.NoError(h, d.Destroy(h.Context()))
	reported()
	require.Nil(h, h.find())
	require.Empty(h, h.memories())
	h.requireListed(false)
	require.Equal(h, hypervisor.Crashed, h.state(d))
	h.await("Run fails with ErrGone", func() bool { return errors.Is(d.Run(), hypervisor.ErrGone) }) // Xen frees a domain in the background
	_, err := d.Traits()
	require.ErrorIs(h, err, hypervisor.ErrGone)
	_, err = d.Source()
	require.Error(h, err)
	require.NoError(h, d.Destroy(h.Context()), "it may be repeated")
}

func stopRecorded(h *host) {
	recorder := h.create()
	if h.ForgetsStops {
		return
	}
	recorded := func() model.Gen {
		gen, err := h.find().RecordedStop()
		require.NoError(h, err)
		return gen
	}
	require.Zero(h, recorded())
	require.NoError(h, recorder.RecordStop(5))
	h.restartDaemon()
	require.NoError(h, h.find().Remember(launching))
	require.Equal(h, model.Gen(5), recorded())
	h.create()
	require.Zero(h, recorded())
}

func poweredOff(h *host) {
	d, reported := h.boot(), h.watch()
	require.NoError(h, d.PowerOff())
	reported()
	h.await("it is off", func() bool { return h.state(d) == hypervisor.PoweredOff })
	require.NotNil(h, h.find())
	require.Len(h, h.memories(), 1)
}

func suspended(h *host) {
	h.withSource(func(d hypervisor.Domain, s hypervisor.Source) {
		all, err := s.All()
		require.NoError(h, err)
		var pages state.Pages
		require.NoError(h, s.Read(all[:min(len(all), 256)], &pages))
		require.NotZero(h, pages.Len())

		h.stop(s)
		require.Equal(h, hypervisor.Suspended, h.state(d))
		machine, err := s.Take(&state.Pages{})
		require.NoError(h, err)
		require.NotEmpty(h, machine.Context)
		require.NoError(h, s.Resume())
		require.Equal(h, hypervisor.Alive, h.state(d))
	})
}

func resumed(h *host) {
	h.withSource(func(_ hypervisor.Domain, s hypervisor.Source) { h.stop(s) })
	h.restartDaemon()
	d := h.find()
	require.Equal(h, hypervisor.Suspended, h.state(d))
	require.NoError(h, d.Run())
	require.Equal(h, hypervisor.Alive, h.state(d))
}

func markedDirty(h *host) {
	h.withSource(func(_ hypervisor.Domain, s hypervisor.Source) {
		marker, is := s.(hypervisor.DirtyMarker)
		if !is {
			h.Skip("its source is no DirtyMarker")
		}
		all, err := s.All()
		require.NoError(h, err)
		frame := all[len(all)/2]
		h.stop(s) // so that the guest does not dirty the frame itself
		_, err = s.Changed()
		require.NoError(h, err)
		marker.MarkDirty([]state.Frame{frame})
		changed, err := s.Changed()
		require.NoError(h, err)
		require.Contains(h, changed, frame)
		require.NoError(h, s.Resume())
	})
}

func refused(h *host) {
	h.withSource(func(d hypervisor.Domain, s hypervisor.Source) {
		throttler, is := s.(hypervisor.Throttler)
		if !is {
			h.Skip("its source is no Throttler")
		}
		h.stop(s)
		var pages state.Pages
		tooLarge := errors.New("too large")
		_, err := throttler.TakeWithin(&pages, func([]state.Frame) error { return tooLarge })
		require.ErrorIs(h, err, tooLarge)
		require.Zero(h, pages.Len())
		require.NoError(h, s.Resume())
		require.Equal(h, hypervisor.Alive, h.state(d))
	})
}

func marks(h *host) {
	nics, err := h.boot().NICs()
	require.NoError(h, err)
	require.NotEmpty(h, nics)
	nic, limit := nics[0], nics[0].Marks()
	require.NoError(h, nic.Hold())
	for range limit {
		require.NoError(h, nic.Mark())
	}
	require.Error(h, nic.Mark())
	require.NoError(h, nic.Release())
	require.NoError(h, nic.Mark(), "a release makes room")
	require.NoError(h, nic.Pass())
	for range limit + 1 {
		require.NoError(h, nic.Mark(), "output that passes is not marked")
	}
}
