package daemon

import "holdfast/xen/vm/recovery"

// Shipped returns what this host has sent to a VM's recovery copy, and keeps for it.
func (d *Daemon) Shipped(name string) (stats recovery.Stats) {
	_ = d.node.Do(func() { stats = d.guests.Find(d.node.FindVM(name)).Volume().Shipped() })
	return stats
}
