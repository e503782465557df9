package status

import (
	"cmp"
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/todo"
)

// agentIsSilent reports whether the agent of a guest on this host has stopped answering.
func (r *Reporter) agentIsSilent(id model.VMID) bool {
	v := r.cfg.Guests.Find(id)
	return v != nil && v.AgentIsSilent()
}

// addresses returns those of a guest on this host.
func (r *Reporter) addresses(id model.VMID) (texts []string) {
	if v := r.cfg.Guests.Find(id); v != nil {
		for _, address := range v.Addresses() {
			texts = append(texts, address.String())
		}
	}
	return texts
}

func (r *Reporter) describeSilence(c *pool.Config, hosts model.NodeSet) string {
	return fmt.Sprintf("The guest agent of %s on %s has stopped answering. The guest may hang, or wait for its disks. Look at its screen. "+
		"To reset it: holdfast reboot %[1]s --hard", r.node.VMName(c.VM), events.List(r.node.MemberNames(hosts)))
}

// addSilentGuests adds the guests whose agents have stopped answering. They are no less redundant for that.
func (w *view) addSilentGuests(s *v1.StatusResponse) {
	for i, c := range w.pool.VMs() {
		if !c.Off && w.alarms.hosts(events.GuestSilent, c.VM).Has(c.Primary) {
			s.Vms[i].Note = cmp.Or(s.Vms[i].Note, "its guest agent does not answer")
			w.toDo = append(w.toDo, w.alarmItem(todo.GuestSilent, &c, model.Nodes(c.Primary), w.describeSilence))
		}
	}
}
