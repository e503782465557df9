package inventory

import (
	"slices"

	"holdfast/engine/model"
)

// scanUnprotected lists the guests of this host that are not in the pool. It is not for the loop.
func (inv *Inventory) scanUnprotected() {
	if inv.cfg.Lister == nil {
		return
	}
	names, err := inv.cfg.Lister.Domains()
	if err != nil {
		inv.node.Log().Debug("cannot list the domains", "error", err)
		return
	}
	slices.Sort(names)
	inv.node.Post(func() { inv.unprotected[inv.node.Self()] = inv.outsidePool(names) })
}

// Unprotected returns the guests that ran on a host at its last report, and that are not in the pool.
func (inv *Inventory) Unprotected(host model.NodeID) []string {
	return inv.outsidePool(inv.unprotected[host]) // one may have been protected since
}

func (inv *Inventory) outsidePool(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return inv.node.FindVM(name) != 0 })
}
