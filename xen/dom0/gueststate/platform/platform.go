// Package platform carries what Xen keeps of a guest beside its memory and its HVM context, as Xen's own migration does: CPU policy, HVM
// parameters, the rate of its time stamp counter, and the balloon's target.
package platform

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/featureset"
	"holdfast/xen/hypervisor/state"
)

// Xen is what the package asks of the hypervisor: hypercall.Xen.
type Xen interface {
	Param(d hypercall.Domain, index uint32) (uint64, error)
	SetParam(d hypercall.Domain, index uint32, value uint64) error
	TSC(d hypercall.Domain) (hypercall.TSC, error)
	SetTSC(d hypercall.Domain, t hypercall.TSC) error
	Policy(d hypercall.Domain) (hypercall.Policy, error)
	SetPolicy(d hypercall.Domain, p hypercall.Policy) error
}

// Store is what it asks of xenstore: xenstore.Store.
type Store interface {
	Read(path string) (string, error)
	Write(path, value string) error
	Watch(path string, call func(path string)) (end func() error, err error)
}

// The HVM parameters that Xen's migration transfers, by their indices in hvm/params.h.
const (
	storeFrame       = 1
	ioreqFrame       = 5
	bufioreqFrame    = 6
	viridian         = 9
	identityTable    = 12
	consoleFrame     = 17
	acpiPorts        = 19
	pagingRing       = 27
	monitorRing      = 28
	sharingRing      = 29
	ioreqServerFrame = 32
	ioreqServerCount = 33
	generationID     = 34
	fipWidth         = 36
	vm86TSS          = 37
	mcaCapabilities  = 38
)

var (
	// mutable parameters are set by the guest or its firmware.
	mutable = []uint32{acpiPorts, generationID, fipWidth, vm86TSS}
	// constant ones are set by the toolstack.
	constant = []uint32{viridian, identityTable, pagingRing, monitorRing, sharingRing, mcaCapabilities}
	// rings are the constant ones that the twin's host uses from the twin's creation on, so that they cannot be changed.
	rings = []uint32{storeFrame, consoleFrame, ioreqFrame, bufioreqFrame, ioreqServerFrame, ioreqServerCount}
)

// description is state.Machine.Platform, as JSON. Later versions add fields.
type description struct {
	processor
	settings
}

// processor never changes, and is most of a description. So each side codes it only once, as all that precedes settingsKey.
type processor struct {
	Leaves []byte `json:"cpuid"`
	MSRs   []byte `json:"msr"`
}

type settings struct {
	Params map[uint32]uint64 `json:"params"`
	TSC    hypercall.TSC     `json:"tsc"`
	Target string            `json:"target,omitempty"` // KiB
}

const settingsKey = `"params":`

func targetPath(d hypercall.Domain) string { return fmt.Sprintf("/local/domain/%d/memory/target", d) }

func readParams(x Xen, d hypercall.Domain, params map[uint32]uint64, indices []uint32) (err error) {
	for _, index := range indices {
		if params[index], err = x.Param(d, index); err != nil {
			return err
		}
	}
	return nil
}

// Source reads the platform of a running guest. It is not safe for concurrent use.
type Source struct {
	xen    Xen
	store  Store
	domain hypercall.Domain
	head   []byte // the beginning of each description, with the processor
	known  settings

	targets atomic.Int32 // written since NewTargets was called last
	unwatch func() error
}

// NewSource reads what never changes.
func NewSource(x Xen, store Store, d hypercall.Domain) (*Source, error) {
	policy, err := x.Policy(d)
	if err != nil {
		return nil, err
	}
	s := &Source{xen: x, store: store, domain: d, known: settings{Params: map[uint32]uint64{}}}
	whole, err := json.Marshal(description{processor: processor{policy.Leaves, policy.MSRs}})
	if err != nil {
		return nil, err
	}
	s.head, _, _ = bytes.Cut(whole, []byte(settingsKey))
	if err := readParams(x, d, s.known.Params, constant); err != nil {
		return nil, err
	}
	if err := readParams(x, d, s.known.Params, rings); err != nil {
		return nil, err
	}
	s.targets.Store(-1) // a watch fires once when it begins
	if s.unwatch, err = store.Watch(targetPath(d), func(string) { s.targets.Add(1) }); err != nil {
		return nil, err
	}
	return s, nil
}

// Close ends the watch on the balloon's target.
func (s *Source) Close() error { return s.unwatch() }

// NewTargets returns how often the balloon was given a target since the last call.
func (s *Source) NewTargets() (n int, err error) {
	s.known.Target, err = s.store.Read(targetPath(s.domain)) // the answer comes behind the events of earlier writes
	return int(s.targets.Swap(0)), err
}

// NoticedTargets is NewTargets for a guest that has not used xenstore since the last call of either, and so has not heard of a target whose
// event is still under way. It saves the round trip to xenstored.
func (s *Source) NoticedTargets() (int, error) {
	if s.targets.Load() == 0 {
		return 0, nil
	}
	return s.NewTargets()
}

// Take returns the platform of the guest, which is suspended.
func (s *Source) Take() (_ []byte, err error) {
	if err := readParams(s.xen, s.domain, s.known.Params, mutable); err != nil {
		return nil, err
	}
	if s.known.TSC, err = s.xen.TSC(s.domain); err != nil {
		return nil, err
	}
	object, err := json.Marshal(&s.known)
	if err != nil {
		return nil, err
	}
	return slices.Concat(s.head, object[len("{"):]), nil
}

// Target gives a guest's platform to a domain that has never run. It is not safe for concurrent use.
type Target struct {
	xen    Xen
	store  Store
	domain hypercall.Domain
	has    description
	head   []byte // the beginning of a description with the processor that it has
}

// NewTarget reads the domain's own parameters.
func NewTarget(x Xen, store Store, d hypercall.Domain) (*Target, error) {
	t := &Target{xen: x, store: store, domain: d, has: description{settings: settings{Params: map[uint32]uint64{}}}}
	for _, indices := range [][]uint32{mutable, constant, rings} {
		if err := readParams(x, d, t.has.Params, indices); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// Rings returns the frames through which this host's xenstore, console and device model talk with the domain. They would act on a request of
// the guest that a copy brought there, or on half of one. Xen's migration clears them.
func (t *Target) Rings() (frames []state.Frame) {
	for _, index := range []uint32{storeFrame, consoleFrame, ioreqFrame, bufioreqFrame} {
		if f := t.has.Params[index]; f != 0 {
			frames = append(frames, state.Frame(f))
		}
	}
	for i := range t.has.Params[ioreqServerCount] {
		frames = append(frames, state.Frame(t.has.Params[ioreqServerFrame]+i))
	}
	return frames
}

// Configure sets what differs from what the domain has, except for its clock. An empty platform is that of an earlier version, and changes nothing.
func (t *Target) Configure(platform []byte) error {
	if len(platform) == 0 {
		return nil
	}
	var want description
	unread := platform
	if rest, known := bytes.CutPrefix(platform, t.head); known && len(t.head) > 0 {
		want.processor, unread = t.has.processor, slices.Concat([]byte("{"), rest)
	}
	if err := json.Unmarshal(unread, &want); err != nil {
		return fmt.Errorf("domain %d: the description of the guest's platform is damaged: %w", t.domain, err)
	}
	if !bytes.Equal(want.Leaves, t.has.Leaves) || !bytes.Equal(want.MSRs, t.has.MSRs) {
		if err := t.xen.SetPolicy(t.domain, hypercall.Policy{Leaves: want.Leaves, MSRs: want.MSRs}); err != nil {
			return err
		}
		t.has.processor, t.head = want.processor, nil
		if head, _, found := bytes.Cut(platform, []byte(settingsKey)); found {
			t.head = bytes.Clone(head)
		}
	}
	if err := t.setParams(want.Params); err != nil {
		return err
	}
	if want.Target != "" && want.Target != t.has.Target {
		if err := t.store.Write(targetPath(t.domain), want.Target); err != nil {
			return err
		}
	}
	t.has.Target, t.has.TSC = want.Target, want.TSC
	return nil
}

// Features returns the CPU features that Configure has asked for. Xen gives the domain only those that this host has.
func (t *Target) Features() featureset.Set {
	if len(t.has.Leaves) == 0 {
		return nil
	}
	return hypercall.Policy{Leaves: t.has.Leaves, MSRs: t.has.MSRs}.Features()
}

func (t *Target) setParams(want map[uint32]uint64) error {
	for _, index := range rings {
		if want[index] != t.has.Params[index] {
			return fmt.Errorf("domain %d: its HVM parameter %d is %#x, and that of the guest %#x. Reboot the guest, so that this version of Xen builds it",
				t.domain, index, t.has.Params[index], want[index])
		}
	}
	for _, indices := range [][]uint32{constant, mutable} {
		for _, index := range indices {
			if want[index] == t.has.Params[index] || want[index] == 0 && index == vm86TSS { // Xen refuses to unset it
				continue
			}
			if err := t.xen.SetParam(t.domain, index, want[index]); err != nil {
				return err
			}
			t.has.Params[index] = want[index]
		}
	}
	return nil
}

// Load is Configure with the clock. The HVM context must follow: its counters are loaded at the rate that is set here.
func (t *Target) Load(platform []byte) error {
	if err := t.Configure(platform); err != nil || len(platform) == 0 {
		return err
	}
	return t.xen.SetTSC(t.domain, t.has.TSC)
}
