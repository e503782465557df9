package pool

import (
	"fmt"

	"holdfast/engine/model"
)

// startElsewhere starts a VM, at an operator's word, from the copy on a host that is none of its homes. Only that host knows that
// the copy is whole.
//
// On the host of the recovery copy, or on a former home, the VM changes sites as in a fail-over or a fail-back. Any other host
// takes the place of the home that cmd.Homes leaves out.
func startElsewhere(cur Config, change Change) (Config, error) {
	next, gen := cur, cur.Gen+1
	switch {
	case !change.Override || change.By != change.Node || cur.Homes.Has(change.Node):
		return cur, fmt.Errorf("%w: node %d, homes %v", ErrProposer, change.Node, cur.Homes)
	case cur.Hosts().Has(change.Node):
		if change.Node != cur.Recovery { // the other former home has a recovery copy, which is of no use as a home's copy
			next.Recovery, next.FormerSince = change.Node, gen
		}
		next = changeSites(next)
	case change.Homes&^cur.Homes != model.Nodes(change.Node) || change.Homes.Len() != 2:
		return cur, fmt.Errorf("%w: %v in place of %v", ErrHomes, change.Homes, cur.Homes)
	default:
		next.Homes = change.Homes
		if next.Since = sinceOf(cur, next); cur.Recovery != model.NoNode {
			next.History = gen
		}
		next = alone(next, change.Node)
	}
	// The write intent of the copy is about partners of long ago.
	if next.Off = false; next.Homes.First() == change.Node {
		next.Since[0] = gen
	} else {
		next.Since[1] = gen
	}
	return next, nil
}
