package status

import (
	"fmt"
	"maps"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/pool/copies"
)

// toDo returns what a person has to do, the most urgent first. The items for alarms are added later.
func (w *view) toDo(s *v1.StatusResponse) []string {
	todo := w.cfg.Cluster.IdentityToDo()
	if w.cfg.Cluster.Exclusion() != "" {
		return todo // the others are not silent: they refuse this machine
	}
	todo = slices.Concat(todo, w.deadlockToDo(), w.duplicatesToDo(), w.overridesToDo())
	for _, m := range s.Members {
		todo = append(todo, w.memberToDo(m)...)
	}
	for id := range w.members.Leaving.All() {
		todo = append(todo, w.LeaveObstacles(id)...)
	}
	for _, name := range w.node.MemberNames(w.node.LeftVoters() & w.heard) {
		todo = append(todo, name+" has left the pool, but still votes until another member can take over. Keep it running until then.")
	}
	for _, name := range w.node.MemberNames(w.guestNetworkDown()) {
		todo = append(todo, fmt.Sprintf("the guest network on %s is down. "+
			"Traffic of VMs at levels ha and ft is redirected through the other host. Check the cable.", name))
	}
	for _, v := range s.Vms {
		hosts := []string{v.OtherCopy}
		if v.State == v1.VM_OFF {
			hosts = append(hosts, v.RunsOn)
		}
		for _, host := range hosts {
			if why := w.cfg.Inventory.Unbootable(host, v.Name); why != "" {
				todo = append(todo, fmt.Sprintf("%s could not boot %s: %s. Fix that on %[1]s.", host, v.Name, why))
			}
		}
		if v.State == v1.VM_OUT_OF_SERVICE {
			todo = append(todo, v.Name+" failed too often and is out of service. Repair it, then run: holdfast clear")
		}
	}
	switch hosts := w.members.Hosts.Len(); {
	case hosts < pool.MinHosts:
		todo = append(todo, "the pool has only one host and cannot protect any VM. Add a second one: holdfast invite host NAME")
	case hosts == pool.MinHosts && w.members.Witness == model.NoNode:
		todo = append(todo, "the pool has no witness, so neither host can continue without the other. Add one: holdfast invite witness NAME")
	}
	return slices.Concat(todo, w.cfg.Cluster.ToDo(), w.cfg.Inventory.ToDo(), copies.ToDo(w.node), backupsToDo(s.Vms))
}

// deadlockToDo says how to get out of a pool in which too many voters have lost a part of their log.
func (w *view) deadlockToDo() []string {
	voters := w.facts.Deadlocked()
	// For a moment, that is also how a pool looks whose members are starting.
	if voters.Empty() || w.node.Uptime() < maxReportAge {
		return nil
	}
	return []string{fmt.Sprintf("the pool has no quorum, because the log is incomplete on %s, as after a restore from an image. "+
		"If that lasts for a minute and no other voter can return, switch off all members but the host with the newest data, "+
		"run holdfast declare-dead there, and switch them on again.", events.List(w.node.MemberNames(voters)))}
}

// memberToDo returns what a person has to do about one member.
func (w *view) memberToDo(m *v1.Member) (todo []string) {
	id := w.node.FindMember(m.Name)
	if m.State == v1.Member_SILENT {
		return []string{w.silentAdvice(id)}
	}
	for _, l := range m.Links {
		if !l.Up {
			todo = append(todo, fmt.Sprintf("link %s between %s and %s is down. Check the cable.", l.Name, w.node.SelfName(), m.Name))
		}
	}
	broken := w.cfg.Inventory.Broken(id)
	for _, vm := range slices.Sorted(maps.Keys(broken)) {
		todo = append(todo, fmt.Sprintf("the copy of %s on %s cannot be used: %s. Resync starts automatically once that is repaired.",
			vm, m.Name, broken[vm]))
	}
	corrupt := w.cfg.Inventory.Corrupt(id)
	for _, vm := range slices.Sorted(maps.Keys(corrupt)) {
		todo = append(todo, fmt.Sprintf("%s cannot be read on %s. If %s needs that data, restore it from a backup: "+
			"the sectors are readable again once they are rewritten.", corrupt[vm], m.Name, vm))
	}
	for _, component := range m.OutOfService {
		if component == "host" {
			todo = append(todo, "host "+m.Name+" is out of service after a failure, and its copies are not resynced. Repair it, then run: holdfast clear")
			continue
		}
		todo = append(todo, fmt.Sprintf("the %s on %s failed too often and is out of service. Repair it, then run: holdfast clear", component, m.Name))
	}
	return todo
}

// silentAdvice says what to do about a member that this one does not hear.
func (w *view) silentAdvice(id model.NodeID) string {
	name := w.node.MemberName(id)
	text := name + " is unreachable. Check its power and its cables."
	if w.members.Maintenance.Has(id) {
		text = name + " is in maintenance and unreachable. Switch it on when the work is done."
	}
	// A machine whose addresses have changed may be the one that is cut off, or a clone.
	if !w.quorum && id != w.members.Witness && w.members.Hosts.Has(w.self) && !w.cfg.Cluster.Moved() {
		text += fmt.Sprintf(" If you know that it is off, %s can continue alone: holdfast declare-dead %s", w.node.SelfName(), name)
	}
	return text
}
