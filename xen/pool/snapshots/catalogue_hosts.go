package snapshots

import (
	"cmp"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// Copying is why a host lacks a snapshot that nothing keeps it from getting.
const Copying = "it is being copied"

// Homes returns the hosts that should hold a VM's snapshots.
func Homes(c *pool.Config) model.NodeSet {
	if c.Level == model.LevelNone {
		return c.InSync
	}
	return c.Homes
}

// Intact returns the holders that know of nothing wrong with their blocks.
func (e *Entry) Intact() model.NodeSet { return e.Holders &^ e.Damaged &^ e.Differing }

// Sources returns the holders among some hosts that are intact. Without any it returns the others, which may repair each other.
func (e *Entry) Sources(among model.NodeSet) model.NodeSet {
	return cmp.Or(e.Intact()&among, e.Holders&among)
}

// Fault says why a holder is not intact, or returns "".
func (e *Entry) Fault(host model.NodeID) string {
	switch {
	case e.Damaged.Has(host):
		return "it has corrupt or unreadable blocks"
	case e.Differing.Has(host):
		return "it differs between hosts in blocks that have no checksums"
	}
	return ""
}

// WhyMissing says why one of Homes does not hold a snapshot. reachable are the members that are known to be up.
func (e *Entry) WhyMissing(c *pool.Config, host model.NodeID, reachable model.NodeSet) string {
	switch {
	case !reachable.Has(host):
		return "the host is unreachable"
	case !c.InSync.Has(host):
		return "its copy of the VM is not in sync"
	case e.Missing[host] != "":
		return e.Missing[host]
	case (e.Holders & reachable).Empty():
		return "no reachable host has it"
	}
	return Copying
}

// Unused is a snapshot on a host that belongs to no VM of the pool. Each host publishes a list of them.
type Unused struct {
	VM     string `json:"vm"`
	Folder string `json:"folder"`
}

// UnusedKey returns the key of that list.
func UnusedKey(host model.NodeID) model.DocumentKey {
	return model.DocumentKey{Node: host, Number: node.DocumentUnusedSnapshots}
}
