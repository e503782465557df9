package status

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/todo"
	"holdfast/xen/vm/guest"
)

// shutdownIsOverdue reports whether a guest on this host takes unusually long to shut down, and has no deadline.
func (r *Reporter) shutdownIsOverdue(id model.VMID) bool {
	v := r.cfg.Guests.Find(id)
	return v != nil && v.ShutdownOverdue()
}

// powerOffCommand returns the command that powers off a guest which is shutting down, and lets the work that waits for it go on.
func (r *Reporter) powerOffCommand(c *pool.Config) string {
	name := r.node.VMName(c.VM)
	if _, restarts := guest.PendingRestart(r.node, c.VM); c.Off && !restarts {
		return api.Command("stop", name, "--timeout", "0")
	}
	return api.Command("reboot", name, "--hard")
}

func (r *Reporter) describeOverdueShutdown(c *pool.Config, hosts model.NodeSet) string {
	return fmt.Sprintf("The guest of %s on %s has not shut down yet, and Holdfast keeps waiting. It may be busy, hang, or ignore the request, "+
		"as an installer does. Look at its screen. To power it off, as in a power cut: %s",
		r.node.VMName(c.VM), events.List(r.node.MemberNames(hosts)), r.powerOffCommand(c))
}

// OverdueShutdown returns the text of the to-do about a guest that does not shut down, or "".
func (r *Reporter) OverdueShutdown(c *pool.Config) string {
	heard, _ := r.node.Reach()
	if hosts := r.alarms.hosts(events.ShutdownOverdue, c.VM) & heard; hosts.Has(c.Primary) {
		return r.describeOverdueShutdown(c, model.Nodes(c.Primary))
	}
	return ""
}

// addOverdueShutdowns adds the guests that do not shut down. The alarm of one that has just ended may still be in the log.
func (w *view) addOverdueShutdowns(s *v1.StatusResponse) {
	for i, c := range w.pool.VMs() {
		shuttingDown := s.Vms[i].Ending || s.Vms[i].Migration.GetActive()
		if shuttingDown && w.OverdueShutdown(&c) != "" {
			item := w.alarmItem(todo.ShutdownOverdue, &c, model.Nodes(c.Primary), w.describeOverdueShutdown)
			w.toDo = append(w.toDo, item.WithCommand(w.powerOffCommand(&c)))
		}
	}
}
