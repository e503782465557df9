package daemon

import (
	"fmt"
	"maps"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// summary answers whether a host may fail now.
func (w *view) summary(vms []*v1.VM) (text string, redundant bool) {
	if !w.decides {
		return w.undecided(vms), false
	}
	if stand := names(vms, v1.VM_STANDS_STILL); len(stand) > 0 {
		return list(stand) + verb(stand, " goes", " go") + " on in a moment: the other host is silent.", false
	}
	if down := names(vms, v1.VM_OUT_OF_SERVICE, v1.VM_STARTING); len(down) > 0 {
		return list(down) + verb(down, " does", " do") + " not run at present.", false
	}
	if host, wait := w.onlyOn(vms, v1.VM_NOT_KNOWN); len(wait) > 0 {
		return fmt.Sprintf("Nobody hears %s, and %s can run nowhere else until %[1]s is back.", host, list(wait)), false
	}
	if lost := names(vms, v1.VM_NOT_KNOWN); len(lost) > 0 {
		return fmt.Sprintf("%s cannot tell whether %s%s: it does not hear the host.", w.d.memberName(w.self), list(lost), verb(lost, " runs", " run")), false
	}
	if host, stop := w.onlyOn(vms, v1.VM_ONE_COPY); len(stop) > 0 {
		return fmt.Sprintf("If %s fails now, %s%s until %s is back.", host, list(stop), verb(stop, " stops", " stop"), host), false
	}
	if hosts := w.needed(); len(hosts) > 0 {
		return fmt.Sprintf("If %s fails now, no majority of the pool is left, and no VM goes on elsewhere.", either(hosts)), false
	}
	for _, v := range vms {
		if hasBothDisks(v) && w.d.unbootable(v.OtherCopy, v.Name) != "" {
			return fmt.Sprintf("If %s fails now, %s stops: %s could not boot it.", v.RunsOn, v.Name, v.OtherCopy), false
		}
	}
	if text := w.unreachable(vms); text != "" {
		return text, false
	}
	if boot := names(vms, v1.VM_UPGRADING); len(boot) > 0 {
		return upgradeSummary(boot), false
	}
	if alone := names(vms, v1.VM_UNPROTECTED); len(alone) > 0 {
		return "Any one host may fail, but " + list(alone) + verb(alone, " stops with its host", " stop with their hosts") + ", as level none says.", true
	}
	if len(names(vms, v1.VM_REDUNDANT)) == 0 {
		return "Any one host may fail, but no VM is protected yet.", true
	}
	return "Any one host may fail.", true
}

// onlyOn returns the first host that has the only copy of VMs in a state, and these.
func (w *view) onlyOn(vms []*v1.VM, state v1.VM_State) (host string, found []string) {
	for rest := w.members.Hosts; !rest.Empty() && len(found) == 0; rest = rest.Without(rest.First()) {
		host = w.d.memberName(rest.First())
		found = names(slices.DeleteFunc(slices.Clone(vms), func(v *v1.VM) bool { return w.only[v.Name] != host }), state)
	}
	return host, found
}

// undecided tells what it means that this member hears no majority.
func (w *view) undecided(vms []*v1.VM) string {
	self := w.d.memberName(w.self)
	if why := w.exclusion(); why != "" {
		return why
	}
	if !w.members.All().Has(w.self) {
		return self + " does not belong to the pool yet, or any more."
	}
	var silent []string
	for rest := w.members.All() &^ w.heard; !rest.Empty(); rest = rest.Without(rest.First()) {
		silent = append(silent, w.d.memberName(rest.First()))
	}
	stand := names(vms, v1.VM_STANDS_STILL)
	if len(stand) == 0 || len(silent) == 0 {
		return self + " hears no majority of the pool: what runs goes on, nothing moves or starts. Other members may know better."
	}
	return fmt.Sprintf("%s hears no majority of the pool. %s%s still until %s is back, unless other members let it go on elsewhere.",
		self, list(stand), verb(stand, " stands", " stand"), either(silent))
}

// needed returns the hosts without which the pool cannot decide.
func (w *view) needed() (hosts []string) {
	for rest := w.members.Hosts; !rest.Empty(); rest = rest.Without(rest.First()) {
		if id := rest.First(); w.heard.Has(id) && !w.d.node.DecidesWithout(id) {
			hosts = append(hosts, w.d.memberName(id))
		}
	}
	return hosts
}

// toDo returns what a person has to do, the most urgent first.
func (w *view) toDo(s *v1.StatusResponse) (todo []string) {
	if todo = w.identityToDo(s); w.exclusion() != "" {
		return todo // the others are not silent: they refuse this machine
	}
	for _, m := range s.Members {
		if m.State == v1.Member_SILENT {
			text := fmt.Sprintf("%s is silent. Is it switched on, and are its cables in?", m.Name)
			if w.members.Maintenance.Has(w.d.findMember(m.Name)) {
				text = fmt.Sprintf("%s is silent, and in maintenance. Switch it on when the work is done.", m.Name)
			}
			if !s.Majority && m.Role == "host" && w.members.Hosts.Has(w.self) && !w.d.moved() {
				text += fmt.Sprintf(" If you know that it is off, %s can go on alone: holdfast declare-dead %s", s.By, m.Name)
			}
			todo = append(todo, text)
			continue
		}
		for _, l := range m.Links {
			if !l.Up {
				todo = append(todo, fmt.Sprintf("link %s between %s and %s is down. Check the cable.", l.Name, s.By, m.Name))
			}
		}
		broken := w.d.broken(w.d.findMember(m.Name))
		for _, vm := range slices.Sorted(maps.Keys(broken)) {
			todo = append(todo, fmt.Sprintf("the copy of %s on %s cannot be used: %s. Once that is mended, the copy is brought up to date by itself", vm, m.Name, broken[vm]))
		}
		wrong := w.d.wrong(w.d.findMember(m.Name))
		for _, vm := range slices.Sorted(maps.Keys(wrong)) {
			todo = append(todo, fmt.Sprintf("%s cannot be read on %s. If %s needs what was there, get it from a backup: what is written anew can be read", wrong[vm], m.Name, vm))
		}
		for _, part := range m.OutOfService {
			todo = append(todo, fmt.Sprintf("the %s on %s failed too often and is out of service. Mend it, then: holdfast clear", part, m.Name))
		}
	}
	for rest := w.d.leftVoters() & w.heard; !rest.Empty(); rest = rest.Without(rest.First()) {
		todo = append(todo, w.d.memberName(rest.First())+" has left the pool, and votes until another member can. Keep its machine running so long.")
	}
	for rest := w.unplugged(); !rest.Empty(); rest = rest.Without(rest.First()) {
		todo = append(todo, fmt.Sprintf("the guests' network on %s is down. VMs of level ha and ft are served by way of the other host meanwhile. Check the cable.", w.d.memberName(rest.First())))
	}
	for _, v := range s.Vms {
		if why := w.d.unbootable(v.OtherCopy, v.Name); why != "" {
			todo = append(todo, fmt.Sprintf("%s could not boot %s: %s. Mend that on %[1]s.", v.OtherCopy, v.Name, why))
		}
		if v.State == v1.VM_OUT_OF_SERVICE {
			todo = append(todo, fmt.Sprintf("%s failed too often and is out of service. Mend it, then: holdfast clear", v.Name))
		}
	}
	switch hosts := w.members.Hosts.Len(); {
	case hosts < pool.MinHosts:
		todo = append(todo, "the pool has one host only, and can protect nothing. Let a second one join: holdfast invite host NAME")
	case hosts == pool.MinHosts && w.members.Witness == model.NoNode:
		todo = append(todo, "the pool has no witness, so neither host can go on without the other. Add one: holdfast invite witness NAME")
	}
	return append(todo, w.d.around.toDo(w.d)...)
}

// unreachable says which VMs would run where nobody reaches them if a host failed.
func (w *view) unreachable(vms []*v1.VM) string {
	for rest := w.unplugged(); !rest.Empty(); rest = rest.Without(rest.First()) {
		dark := w.d.memberName(rest.First())
		for _, v := range vms {
			if !hasBothDisks(v) || v.RunsOn != dark && v.OtherCopy != dark {
				continue
			}
			other := v.RunsOn
			if other == dark {
				other = v.OtherCopy
			}
			return fmt.Sprintf("If %s fails now, nobody reaches %s: the guests' network on %s is down.", other, v.Name, dark)
		}
	}
	return ""
}

// unplugged returns the hosts whose own way to the guests' network is broken.
func (w *view) unplugged() (hosts model.NodeSet) {
	if w.d.unplugged {
		hosts = model.Nodes(w.self)
	}
	for _, o := range w.others {
		if o.Heard && !o.NIC && w.members.Hosts.Has(o.ID) {
			hosts = hosts.With(o.ID)
		}
	}
	return hosts
}

// names returns the VMs that are in one of some states.
func names(vms []*v1.VM, states ...v1.VM_State) (found []string) {
	for _, v := range vms {
		if slices.Contains(states, v.State) {
			found = append(found, v.Name)
		}
	}
	slices.Sort(found)
	return found
}

func verb(names []string, one, many string) string {
	if len(names) == 1 {
		return one
	}
	return many
}

// either names alternatives.
func either(names []string) string {
	if len(names) == 2 {
		return names[0] + " or " + names[1]
	}
	if len(names) > 2 {
		return "one of " + list(names)
	}
	return names[0]
}
