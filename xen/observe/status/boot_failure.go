package status

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
)

// bootFailures is a VM's document with the errors that the alarm boot-failed quotes, by host.
type bootFailures map[model.NodeID]string

// maxBootError bounds a quoted error. A toolstack may print pages.
const maxBootError = 500

func bootFailuresKey(id model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: id, Number: node.DocumentBootFailures}
}

// bootFailureHere returns why this host has given up booting a VM, or "".
func (r *Reporter) bootFailureHere(id model.VMID) string {
	v := r.cfg.Guests.Find(id)
	if v == nil {
		return ""
	}
	why := v.BootFailure()
	return strings.ToValidUTF8(why[:min(len(why), maxBootError)], "")
}

// restoreBootFailures gives the engine the alarms that the previous daemon has published. A restart repairs nothing.
func (r *Reporter) restoreBootFailures() {
	var stored hostAlarms
	r.node.Read(alarmsKey(r.node.Self()), &stored)
	for _, id := range stored[events.BootFailed.Code()] {
		r.node.Step(&model.Event{Kind: model.EventUnbootable, VM: id})
	}
}

// publishBootFailures writes this host's errors to the control log, before its alarms get there. It must not be called in the loop.
func (r *Reporter) publishBootFailures() {
	n := r.node
	var writes []model.Command
	if n.Do(func() {
		for _, c := range n.Pool().VMs() {
			why, stored := r.bootFailureHere(c.VM), bootFailures{}
			if why == "" || !n.Decides() {
				continue
			}
			// An error may differ with each attempt, so the first one stays for as long as the alarm does.
			if n.Read(bootFailuresKey(c.VM), &stored); stored[n.Self()] != why && (stored[n.Self()] == "" || !r.BootFailedOn(&c).Has(n.Self())) {
				stored[n.Self()] = why
				writes = append(writes, n.Write(bootFailuresKey(c.VM), stored))
			}
		}
	}) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(n.Context(), alarmInterval)
	defer cancel()
	for _, write := range writes {
		if err := n.Commit(ctx, write); err != nil {
			n.Log().Debug("the error of a failed boot is not in the control log yet", "reason", err)
		}
	}
}

// BootFailedOn returns the homes of a VM that have repeatedly failed to boot it.
func (r *Reporter) BootFailedOn(c *pool.Config) model.NodeSet {
	return r.alarms.hosts(events.BootFailed, c.VM) & c.Homes
}

// DescribeBootFailure says why some hosts have failed to boot a VM, and what to do.
func (r *Reporter) DescribeBootFailure(c *pool.Config, hosts model.NodeSet) string {
	var text strings.Builder
	stored := bootFailures{}
	r.node.Read(bootFailuresKey(c.VM), &stored)
	for host := range hosts.All() {
		why := stored[host]
		if host == r.node.Self() {
			why = cmp.Or(r.bootFailureHere(c.VM), why)
		}
		fmt.Fprintf(&text, "Host %s failed to boot %s: %s. ", r.node.MemberName(host), r.node.VMName(c.VM), cmp.Or(why, "see its log"))
	}
	return text.String() + "The VM is not moved there unless its other host fails. Repair the cause, then run: holdfast clear"
}

// addBootFailures adds the hosts that have failed to boot a VM.
func (w *view) addBootFailures(s *v1.StatusResponse) {
	var items []todo.Item
	for i, c := range w.pool.VMs() {
		hosts := w.BootFailedOn(&c)
		if hosts.Empty() {
			continue
		}
		items = append(items, w.alarmItem(todo.BootFailed, &c, hosts, w.DescribeBootFailure))
		if v := s.Vms[i]; v.State == v1.VM_STARTING && hosts.Has(c.Primary) {
			v.Note = "fails to boot on " + v.RunsOn
		}
	}
	w.toDo = append(items, w.toDo...)
}
