package pool

import (
	"fmt"

	"holdfast/engine/model"
)

// createShared makes a VM whose disk is shared storage. Both homes reach the one disk, so both are
// in sync from the beginning and for ever.
func createShared(change Change) (Config, error) {
	if change.Level != model.LevelRestart {
		return Config{}, fmt.Errorf("%w: level %v, want restart", ErrShared, change.Level)
	}
	c := Config{VM: change.VM, Level: change.Level, Homes: change.Homes, Shared: true, InSync: change.Homes}
	return heldBy(c, change.Node), nil
}

// heldBy makes node the primary of a VM on shared storage.
func heldBy(c Config, node model.NodeID) Config {
	c.Primary, c.Secondary = node, c.Homes.Other(node)
	return c
}

// onShared is transition for a VM on shared storage. Nothing is copied, so nothing is attached, detached or
// promoted. What moves is who may run it:
//
//	          Claim (the other home)                  Start (the new primary, after its wait)
//	held by P ──────────────────────► claimed by S ─────────────────────────────────────────► held by S
//	    │                               │      ▲ Claim (the other home)
//	    │ Release (P, when it stopped)  └──────┘
//	    └─────────────────────────────────────────────► held by S, at once
//
// The log cannot see whether a wait is over. That is the claimant's duty (see package lease).
//
// Rehome replaces the other home, and leaves the VM with P.
func onShared(cur Config, change Change) (Config, error) {
	other := cur.Homes.Other(cur.Primary)
	switch change.Kind {
	case KindStart:
		switch {
		case !cur.Homes.Has(change.Node):
			return cur, fmt.Errorf("%w: node %d, homes %v", ErrNotHome, change.Node, cur.Homes)
		case !change.Override && (change.Node != cur.Primary || change.By != change.Node):
			return cur, fmt.Errorf("%w: node %d, primary %d", ErrHolder, change.Node, cur.Primary)
		}
		return heldBy(cur, change.Node), nil
	case KindClaim:
		if change.Node != other || change.By != change.Node {
			return cur, fmt.Errorf("%w: node %d, the other home is %d", ErrProposer, change.Node, other)
		}
		return heldBy(cur, change.Node), nil
	case KindRelease:
		switch err := fromPrimary(cur, change); {
		case err != nil:
			return cur, err
		case change.Node != other:
			return cur, fmt.Errorf("%w: node %d, the other home is %d", ErrNotHome, change.Node, other)
		case cur.Cause == KindClaim: // it does not know yet that nobody runs it
			return cur, fmt.Errorf("%w: it was claimed and not started", ErrHolder)
		}
		return heldBy(cur, change.Node), nil
	case KindBump:
		if cur.Cause == KindClaim { // it would hide that there is something to wait for
			return cur, fmt.Errorf("%w: it was claimed and not started", ErrHolder)
		}
		return cur, fromPrimary(cur, change)
	case KindRehome:
		return rehomeShared(cur, change)
	case KindAddRecovery:
		return cur, fmt.Errorf("%w: a recovery copy is made of a mirrored disk", ErrShared)
	default:
		return cur, fmt.Errorf("%w: %v", ErrShared, change.Kind)
	}
}

// rehomesShared reports whether the change gives a VM on shared storage another home.
func (c *Change) rehomesShared() bool { return c.Kind == KindRehome && c.Shared }

// rehomeShared puts another host in the place of the home that stands by. The primary asks for it only while it runs the VM, so the
// host that is dropped has no instance that could still write, and no later claim has to wait for it.
func rehomeShared(cur Config, change Change) (Config, error) {
	if !change.rehomesShared() {
		return cur, fmt.Errorf("%w: %v", ErrShared, change.Kind)
	}
	if cur.Cause == KindClaim {
		return cur, fmt.Errorf("%w: it was claimed and not started", ErrHolder)
	}
	next, err := rehome(alone(cur, cur.Primary), change)
	if err != nil {
		return cur, err
	}
	next.InSync = next.Homes
	return heldBy(next, next.Primary), nil
}
