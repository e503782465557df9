package daemon

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// describeStale says why a VM does not start from its only copy in sync, which is on a host, and how to start it.
func (d *Daemon) describeStale(c *pool.Config, host model.NodeID) string {
	vm, name := d.vmName(c.VM), d.memberName(host)
	text := fmt.Sprintf("The only complete copy of %s, on %s, may be out of date: its host was restored from an image, or its disk lost writes. To start from it anyway: %s",
		vm, name, api.Command("force-start", vm, "--on", name))
	if other := c.Homes.Other(host); other != model.NoNode {
		text += fmt.Sprintf(". If the copy on %s is newer: %s", d.memberName(other), api.Command("force-start", vm, "--on", d.memberName(other)))
	}
	return text
}

// addStaleCopies completes a status with the VMs that wait because their only copy may be out of date.
func (w *view) addStaleCopies(s *v1.StatusResponse) {
	var todo []string
	for i, c := range w.state.VMs() {
		host := w.d.alarms.hosts(copyStale, c.VM).First()
		if host == model.NoNode || c.InSync != model.Nodes(host) {
			continue
		}
		todo = append(todo, lowerFirst(w.d.describeStale(&c, host)))
		if v := s.Vms[i]; !c.Off {
			v.State, v.Note = v1.VM_STARTING, fmt.Sprintf("waits for you: its only copy, on %s, may be out of date", w.d.memberName(host))
		}
	}
	if len(todo) > 0 && s.Majority {
		s.Summary, s.Redundant = w.summary(s.Vms)
	}
	s.ToDo = append(todo, s.ToDo...)
}
