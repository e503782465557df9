package pool

import (
	"slices"

	"holdfast/engine/model"
)

// Before format 8, a VM with a recovery copy kept its homes, and the copy came and went only while the VM had both. Members of
// those releases still judge changes that way, and all members must come to the same result. So the earlier rules hold for
// every change that such a member can read. Change.Relaxed asks for the present ones, and makes the change one of format 8.

// NeedsRelaxed reports whether the earlier rules would refuse a change that the present ones may allow.
func (s *State) NeedsRelaxed(change *Change) bool {
	c := s.VM(change.VM)
	switch change.Kind {
	case KindStart: // this one is of format 9
		return change.Override && c.Gen != 0 && !c.Shared && !c.Homes.Has(change.Node)
	case KindLeave:
		return slices.ContainsFunc(s.vms, func(c Config) bool { return c.KeepsHomes() && c.Homes.Has(change.Node) })
	case KindRehome:
		return c.KeepsHomes()
	case KindAddRecovery:
		return c.Gen != 0 && (c.KeepsHomes() || c.Exposed() || c.Since != [2]model.Gen{} || c.Homes&s.members.Leaving != 0)
	case KindRemoveRecovery:
		return c.KeepsHomes() && (c.Exposed() || !c.Former.Empty())
	}
	return false
}

// relaxes reports whether changes of this kind can be Relaxed.
func (k Kind) relaxes() bool { return k == KindLeave || k == KindRehome || k.keeps() }

// relaxed reports whether the earlier rules do not allow a configuration, so that a snapshot of it needs format 8.
func (s *State) relaxed(c Config) bool {
	moved := c.Since != [2]model.Gen{} || c.FormerSince != 0 || !c.Former.Empty() && c.Homes.Len() > 1
	return c.KeepsHomes() && (moved || c.Hosts()&s.members.Leaving != 0)
}
