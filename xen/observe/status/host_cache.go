package status

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/todo"
)

// cachesWrites reports whether this host has failed to take a VM's emulated disks off its page cache.
func (r *Reporter) cachesWrites(id model.VMID) bool {
	v := r.cfg.Guests.Find(id)
	return v != nil && v.CachesWrites()
}

// hasHostCache is like cachesWrites for the host that runs a VM.
func (r *Reporter) hasHostCache(c *pool.Config) bool {
	return !c.Off && r.alarms.hosts(events.HostCache, c.VM).Has(c.Primary)
}

func (r *Reporter) describeHostCache(c *pool.Config, hosts model.NodeSet) string {
	return fmt.Sprintf("The emulated disks of %s use the page cache of %s, so acknowledged writes can be lost if that host fails. "+
		"Its daemon keeps trying to switch them, and logs the cause. Install PV drivers in the guest, or restart it with the default "+
		"device model, without a stub domain, dm_restrict or device_model_user.", r.node.VMName(c.VM), events.List(r.node.MemberNames(hosts)))
}

func (w *view) addHostCaches() {
	for _, c := range w.pool.VMs() {
		if w.hasHostCache(&c) {
			w.toDo = append(w.toDo, w.alarmItem(todo.HostCache, &c, model.Nodes(c.Primary), w.describeHostCache))
		}
	}
}
