package twin

import (
	"errors"
	"fmt"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/gueststate/physmap"
	"holdfast/xen/dom0/gueststate/platform"
	"holdfast/xen/dom0/gueststate/transparent"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor/state"
)

// Twin is a paused domain. It is not safe for concurrent use.
type Twin struct {
	xen      *hypercall.Xen
	store    *xenstore.Store
	domain   hypercall.Domain
	memory   *hypercall.Kept
	physmap  *physmap.Mirror
	platform *platform.Target
	model    *devicemodel.Model // nil: it has none that waits for a state
	loaded   bool               // it has its state, and runs

	copied bool // the first copy is complete

	transparent *transparent.Target
	void        error // why a transparent checkpoint is only half restored
}

// mostKeptPVH bounds how many pages a PVH dom0 keeps mapped between checkpoints: 32 MiB. They are unmapped when the twin goes on.
const mostKeptPVH = 8 << 10

// Open takes a domain that is paused and has never run.
func Open(d hypercall.Domain) (*Twin, error) {
	x, err := hypercall.Open()
	if err != nil {
		return nil, err
	}
	store, err := xenstore.Open()
	if err != nil {
		return nil, errors.Join(err, x.Close())
	}
	t := &Twin{xen: x, store: store, domain: d, memory: x.Keep(d, x.MostKept(mostKeptPVH), true)}
	t.transparent = transparent.NewTarget(x, store, d)
	if err := t.begin(); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return t, nil
}

func (t *Twin) begin() (err error) {
	if t.platform, err = platform.NewTarget(t.xen, t.store, t.domain); err != nil {
		return err
	}
	if t.physmap, err = physmap.NewMirror(t.xen, t.domain, t.platform.Rings()); err != nil {
		return err
	}
	info, err := t.xen.Info(t.domain)
	if err == nil && info.Emulated {
		t.model, err = devicemodel.Open(t.domain)
	}
	return err
}

// Close lets go of the domain, which stays as it is.
func (t *Twin) Close() error {
	err := t.memory.Close()
	if t.model != nil {
		err = errors.Join(err, t.model.Close())
	}
	return errors.Join(err, t.store.Close(), t.xen.Close())
}

// Write changes the twin's memory. After an error the twin is void until everything is written again.
func (t *Twin) Write(changes *state.Changes) error {
	if t.void != nil {
		return t.void
	}
	if t.loaded {
		return fmt.Errorf("domain %d: its devices are already running, and cannot load another state", t.domain)
	}
	if t.model != nil {
		if err := t.model.Alive(); err != nil {
			return err
		}
	}
	if err := t.physmap.Release(changes.Absent, t.memory.Close); err != nil {
		return err
	}
	if err := t.physmap.Populate(changes.Frames); err != nil {
		return err
	}
	if err := t.memory.Map(changes.Frames, 0); err != nil {
		return err
	}
	for i, f := range changes.Frames {
		if t.physmap.Reserved(f) {
			continue
		}
		page := t.memory.Nth(i)
		if page == nil {
			return fmt.Errorf("domain %d: frame %#x cannot be mapped", t.domain, f)
		}
		changes.Apply(i, page)
	}
	if !t.copied { // most of these pages are never written again, and a failover would have to unmap them all
		return t.memory.Close()
	}
	return t.memory.Tidy()
}

// MissingFeatures implements hypervisor.Twin. Xen accepts a CPU policy with features that this host lacks, and silently
// drops them, so the policy is read back.
func (t *Twin) MissingFeatures() ([]string, error) {
	policy, err := t.xen.Policy(t.domain)
	if err != nil {
		return nil, err
	}
	return t.platform.Features().Subtract(policy.Features()).Names(), nil
}

// Configure gives the twin the guest's CPU policy and parameters. It fails if Xen refuses them.
// It follows each checkpoint, so pages stay mapped from its first call on.
func (t *Twin) Configure(machine *state.Machine) error {
	t.copied = true
	if err := t.platform.Configure(machine.Platform); err != nil || len(machine.Transparent) == 0 {
		return err
	}
	return t.transparent.Check(machine)
}

// ResumesTransparent implements hypervisor.Twin.
func (t *Twin) ResumesTransparent() bool { return transparent.BackendsAttach() }

// Load gives the twin its platform, the state of its processors, and then that of its device model. In another order the interrupts would be lost that
// the device model raises while it reads its state. Once that has worked it is not done again.
func (t *Twin) Load(machine *state.Machine) error {
	if t.loaded || t.void != nil {
		return t.void
	}
	if err := t.physmap.Finish(); err != nil {
		return err
	}
	if err := t.platform.Load(machine.Platform); err != nil {
		return err
	}
	if len(machine.Transparent) > 0 {
		t.void = t.restore(machine)
		t.loaded = t.void == nil
		return t.void
	}
	if err := t.xen.SetContext(t.domain, machine.Context); err != nil || t.model == nil {
		return err
	}
	err := t.model.Load(machine.Devices)
	t.loaded = err == nil
	return err
}

// restore is the rest of Load for a transparent checkpoint. It cannot be repeated.
func (t *Twin) restore(machine *state.Machine) error {
	context, err := t.transparent.Restore(machine)
	if err == nil {
		err = t.xen.SetContext(t.domain, context)
	}
	if err != nil || t.model == nil {
		return err
	}
	return t.model.Load(machine.Devices)
}
