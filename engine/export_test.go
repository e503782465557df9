package engine

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/vm"
)

// ProposeRaw lets a test put something into the control log that no command encodes.
func (n *Node) ProposeRaw(now model.Time, data []byte) ([]model.Effect, error) {
	n.out.Reset()
	err := n.log.Propose(data)
	n.logBusy = true
	return append(n.out.List, n.Step(now, &model.Event{Kind: model.EventWake})...), err
}

// VMTableError returns what the roster keeps of the VMs that is not true of them. It also tells whether a round left one out that had something to
// do.
func (n *Node) VMTableError() error {
	if n.unreadableLog != nil {
		return nil // it fell silent, and is woken no more
	}
	var needs vm.Needs
	for i, t := range n.vms {
		c := t.Needs()
		needs.Home, needs.Want, needs.Risk = needs.Home+c.Home, needs.Want+c.Want, needs.Risk+c.Risk
		if n.due[i] != t.NextWake() {
			return fmt.Errorf("engine: VM %d has to be woken at %v, not at %v", t.ID(), t.NextWake(), n.due[i])
		}
		if t.stale != slices.Contains(n.touched, t) || t.stale != t.listed {
			return fmt.Errorf("engine: VM %d: stale %t, listed %t", t.ID(), t.stale, t.listed)
		}
	}
	for _, t := range n.vms {
		if !t.Settled() || n.logBusy {
			continue
		}
		before := len(n.out.List)
		if t.Reconcile(); len(n.out.List) > before {
			return fmt.Errorf("engine: VM %d is said to be settled, and there was more to do: %v; see facts in engine/vm", t.ID(), &n.out.List[before])
		}
	}
	if needs != n.needs {
		return fmt.Errorf("engine: the VMs need %v of the lease, not %v", needs, n.needs)
	}
	return nil
}
