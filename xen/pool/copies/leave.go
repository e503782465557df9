package copies

import (
	"context"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/runner"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/snapshots"
)

// The log retains a leaving host until it is dismissed here. A host that runs does that itself, when it has deleted its old copies and
// handed its snapshots over. For one that is unreachable, another host does it when the successors of its copies have every block,
// and those of its snapshots are intact: it may only be rebooting.

// The last steps of a leave take a pass of Run each: the deletion, its publication, and the dismissal. So passes follow each other
// quickly for a while whenever a leave may have come that far.
const (
	hurriedInterval = 10 * time.Millisecond
	hurryTime       = 300 * time.Millisecond
)

// followLeave wakes Run whenever a VM changes while this host is retained.
func (k *Keeper) followLeave() {
	var applied uint64
	var seen model.Gen // the sum of all generations
	k.node.BeforeEffects(func() {
		state := k.node.Pool()
		if state.Applied() == applied {
			return
		}
		applied = state.Applied()
		var sum model.Gen
		if state.Members().Retained.Has(k.node.Self()) {
			for _, c := range state.VMs() {
				sum += c.Gen
			}
		}
		if sum == seen {
			return
		}
		seen = sum
		select {
		case k.progressed <- struct{}{}:
		default:
		}
	})
}

// departure is a retained host that waits for nothing but those successors.
type departure struct {
	host  model.NodeID
	heard model.NodeSet
	vms   []movedVM
}

type movedVM struct {
	config     pool.Config
	successors model.NodeSet
}

// departures returns those about which this host decides. It is for the loop.
func (k *Keeper) departures() (all []departure) {
	n, members := k.node, k.node.Members()
	if members.Retained.Empty() || !n.Decides() {
		return nil
	}
	heard, _ := n.Reach()
	var hosts model.NodeSet
	switch {
	case members.Retained.Has(n.Self()) && k.hasHandedOver():
		hosts = model.Nodes(n.Self())
	case (members.Staying() & heard).First() == n.Self():
		hosts = members.Retained &^ (heard | k.heardNearby())
	}
	for _, c := range n.VMs() {
		hosts &^= c.Hosts()
		for _, e := range snapshots.ReadCatalogue(n, c.VM).Snapshots {
			if AwaitsHomes(&c, &e) {
				hosts &^= e.Holders
			}
		}
	}
	for host := range hosts.All() {
		d := departure{host: host, heard: heard}
		for _, old := range OldOn(n, host) {
			c := n.Pool().VM(old.VM)
			d.vms = append(d.vms, movedVM{c, runner.Successors(&c, old.WasRecoveryCopy)})
		}
		for _, c := range SetAsideOn(n, host) {
			d.vms = append(d.vms, movedVM{c, runner.Successors(&c, false)})
		}
		all = append(all, d)
	}
	return all
}

// heardNearby returns the members that those near this host hear. A far one is slow to notice a silence, so the machine that replaces a
// dead host would vouch for it at first. It is for the loop.
func (k *Keeper) heardNearby() (heard model.NodeSet) {
	for _, other := range k.node.Others() {
		if other.Heard && !other.Far {
			heard |= other.Hears
		}
	}
	return heard
}

// AwaitsHomes reports whether a snapshot retains the leaving hosts that hold it.
func AwaitsHomes(c *pool.Config, e *snapshots.Entry) bool {
	return !(snapshots.Homes(c) &^ e.Intact()).Empty()
}

// hasHandedOver reports whether this host has no snapshot, and only such old copies as it cannot delete. It is for the loop.
func (k *Keeper) hasHandedOver() bool {
	for _, old := range OldOn(k.node, k.node.Self()) {
		if v := k.cfg.Guests.Find(old.VM); v != nil && v.Volume() != nil && v.Volume().AwaitsProof() {
			return false
		}
	}
	listsAreCurrent := k.heldPublication().Kind == 0 && k.publication().Kind == 0
	return listsAreCurrent && !HoldsSnapshots(k.node, k.node.Self())
}

// HoldsSnapshots reports whether a host holds any snapshot. A former home does until the present ones have it. It is for the loop.
func HoldsSnapshots(n *node.Node, host model.NodeID) bool {
	holds := func(e snapshots.Entry) bool { return e.Holders.Has(host) }
	return slices.ContainsFunc(n.VMs(), func(c pool.Config) bool {
		return slices.ContainsFunc(snapshots.ReadCatalogue(n, c.VM).Snapshots, holds)
	})
}

// dismiss lets a host leave the pool, unless its data is still needed.
func (k *Keeper) dismiss(d departure) {
	ctx, cancel := context.WithTimeout(k.node.Context(), cluster.CallTimeout)
	defer cancel()
	for _, vm := range d.vms {
		if !k.haveEveryBlock(ctx, &vm.config, vm.successors, d.heard) {
			return
		}
	}
	if err := k.node.Commit(ctx, model.Command{Kind: model.CommandLeave, Node: d.host, Dismiss: true}); err != nil {
		k.node.Log().Debug("a leaving host is not dismissed yet", "host", d.host, "reason", err)
	}
}
