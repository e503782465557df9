package pool

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/policy"
)

// Override is an operator's decision against the rules, kept for ever.
type Override struct {
	Index       uint64 // place in the control log
	Kind        Kind   // KindOverride, KindFailOver, or KindStart of a copy that was not in sync
	VM          model.VMID
	By          model.NodeID
	Node        model.NodeID // declared dead, or started from
	Incarnation uint64
}

// State is the pool's replicated state. Make it with New.
type State struct {
	members   Members
	applied   uint64
	vms       []Config // ordered by VM
	overrides []Override
	parts     []Health         // ordered by Part
	commands  []passed         // ordered by member
	documents []model.Document // ordered by key
	past      []Past           // ordered by VM
	rules     policy.Rules
	schema    Schema // may be nil
}

// Result is what became of a change.
type Result struct {
	OK      bool
	Refused error  // why not; wraps one of the errors at Check
	Config  Config // of the change's VM afterwards; zero if there is none
}

// New returns the state before the first change. It is not replicated itself:
// all members must be given the same members.
func New(members Members) *State { return &State{members: members} }

// Decode is Restore for another state of the same pool, which gets the schema of this one.
func (s *State) Decode(snapshot []byte) (*State, error) {
	other, err := Restore(snapshot)
	if err != nil {
		return nil, err
	}
	other.schema = s.schema
	return other, nil
}

// Members returns the pool's members.
func (s *State) Members() Members { return s.members }

// Applied returns the place in the control log of the last change applied, 0 if none.
func (s *State) Applied() uint64 { return s.applied }

// VM returns the configuration of vm; the zero Config, with Gen 0, if there is none.
func (s *State) VM(vm model.VMID) Config {
	if i, found := s.find(vm); found {
		return s.vms[i]
	}
	return Config{}
}

// VMs returns all configurations in the order of their VMs. The caller must not
// change the slice; Apply may.
func (s *State) VMs() []Config { return s.vms }

// Overrides returns the operators' overrides in the order in which they were
// applied. The caller must not change the slice.
func (s *State) Overrides() []Override { return s.overrides }

func (s *State) find(vm model.VMID) (int, bool) {
	return slices.BinarySearchFunc(s.vms, vm, func(c Config, vm model.VMID) int { return int(c.VM) - int(vm) })
}
