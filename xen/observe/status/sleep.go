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

func (r *Reporter) describeSleep(c *pool.Config, hosts model.NodeSet) string {
	return fmt.Sprintf("The guest of %s has gone to sleep on %s, and serves no clients. Turn sleep off in the guest, or set acpi_s3 = 0 in its "+
		"configuration. To wake it, run there: xl trigger %[1]s s3resume", r.node.VMName(c.VM), events.List(r.node.MemberNames(hosts)))
}

// addSleepingGuests adds the guests that have suspended to RAM. They are no less redundant for that.
func (w *view) addSleepingGuests(s *v1.StatusResponse) {
	for i, c := range w.pool.VMs() {
		if !c.Off && w.alarms.hosts(events.Asleep, c.VM).Has(c.Primary) {
			s.Vms[i].Note = cmp.Or(s.Vms[i].Note, "its guest is asleep")
			w.toDo = append(w.toDo, w.alarmItem(todo.Asleep, &c, model.Nodes(c.Primary), w.describeSleep))
		}
	}
}
