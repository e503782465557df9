package status

import (
	"cmp"
	"fmt"
	"slices"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/events"
)

// summary says whether any one host may fail now. It names only the most serious problem.
func (w *view) summary(vms []*v1.VM) (text string, redundant bool) {
	if !w.quorum {
		return w.noQuorum(vms), false
	}
	if problem := cmp.Or(w.outage(vms), w.risk(vms)); problem != "" {
		return problem, false
	}
	if unprotected := names(vms, v1.VM_UNPROTECTED); len(unprotected) > 0 {
		exception := subject(unprotected, "has level none and stops with its host.", "have level none and stop with their hosts.")
		return "Any one host may fail, but " + exception, true
	}
	if len(names(vms, v1.VM_REDUNDANT)) > 0 {
		return "Any one host may fail.", true
	}
	if slices.ContainsFunc(vms, func(v *v1.VM) bool { return v.Level != model.LevelNone.String() }) { // no other state is left for them
		return "Any one host may fail: all protected VMs are switched off.", true
	}
	return "Any one host may fail, but no VM is protected yet.", true
}

// noQuorum says what it means that this member has no quorum.
func (w *view) noQuorum(vms []*v1.VM) string {
	if why := w.cfg.Cluster.Exclusion(); why != "" {
		return why
	}
	self := w.node.SelfName()
	if !w.members.All().Has(w.self) {
		return self + " has not joined the pool yet, or has left it."
	}
	silent, blocked := w.node.MemberNames(w.members.All()&^w.heard), names(vms, v1.VM_STANDS_STILL)
	if len(blocked) == 0 || len(silent) == 0 {
		return self + " has no quorum: running VMs continue, but none can fail over or start. Other members may have newer information."
	}
	return fmt.Sprintf("%s has no quorum. %s blocked until %s is back, unless the other members carry out a failover.",
		self, subject(blocked, "is", "are"), either(silent))
}

// outage names VMs that should serve their clients and do not, or may not. It returns "" if there are none.
func (w *view) outage(vms []*v1.VM) string {
	if blocked := names(vms, v1.VM_STANDS_STILL); len(blocked) > 0 {
		return subject(blocked, "continues", "continue") + " in a moment: the other host is unreachable."
	}
	if down := names(vms, v1.VM_OUT_OF_SERVICE, v1.VM_STARTING); len(down) > 0 {
		return subject(down, "is", "are") + " not running."
	}
	if host, waiting := w.onlyOn(vms, v1.VM_NOT_KNOWN); len(waiting) > 0 {
		return fmt.Sprintf("No member can reach %s, and %s cannot run anywhere else until %[1]s is back.", host, events.List(waiting))
	}
	if unknown := names(vms, v1.VM_NOT_KNOWN); len(unknown) > 0 {
		return fmt.Sprintf("%s cannot tell whether %s running: it cannot reach the host.", w.node.SelfName(), subject(unknown, "is", "are"))
	}
	return ""
}

// risk names a host whose failure would cost a VM more than its level allows. It returns "" if there is none.
func (w *view) risk(vms []*v1.VM) string {
	if host, exposed := w.onlyOn(vms, v1.VM_ONE_COPY); len(exposed) > 0 {
		return fmt.Sprintf("If %s fails now, %s until %[1]s is back.", host, subject(exposed, "stops", "stop"))
	}
	if hosts := w.neededForQuorum(); len(hosts) > 0 {
		return fmt.Sprintf("If %s fails now, the pool loses quorum, and no VM can fail over.", either(hosts))
	}
	for _, v := range vms {
		if hasBothDisks(v) && w.cfg.Inventory.Unbootable(v.OtherCopy, v.Name) != "" {
			return fmt.Sprintf("If %s fails now, %s stops: %s could not boot it.", v.RunsOn, v.Name, v.OtherCopy)
		}
	}
	if text := w.networkRisk(vms); text != "" {
		return text
	}
	if upgrading := names(vms, v1.VM_UPGRADING); len(upgrading) > 0 {
		return fmt.Sprintf("Any one host may fail, but %s would be booted on the other host, as at level ha: the memory is still being copied.",
			events.List(upgrading))
	}
	return ""
}

// networkRisk names a VM that would run where no client reaches it if a host failed.
func (w *view) networkRisk(vms []*v1.VM) string {
	for _, down := range w.node.MemberNames(w.guestNetworkDown()) {
		for _, v := range vms {
			if !hasBothDisks(v) || v.RunsOn != down && v.OtherCopy != down {
				continue
			}
			connected := v.RunsOn
			if connected == down {
				connected = v.OtherCopy
			}
			return fmt.Sprintf("If %s fails now, clients cannot reach %s: the guest network on %s is down.", connected, v.Name, down)
		}
	}
	return ""
}

// onlyOn returns the first host that has the only copy of VMs in a state, and those VMs.
func (w *view) onlyOn(vms []*v1.VM, state v1.VM_State) (host string, found []string) {
	for _, host := range w.node.MemberNames(w.members.Hosts) {
		if found := slices.DeleteFunc(names(vms, state), func(vm string) bool { return w.onlyCopy[vm] != host }); len(found) > 0 {
			return host, found
		}
	}
	return "", nil
}

// neededForQuorum returns the hosts without which the pool has no quorum.
func (w *view) neededForQuorum() []string {
	var needed model.NodeSet
	for id := range (w.members.Hosts & w.heard).All() {
		if !w.node.DecidesWithout(id) {
			needed = needed.With(id)
		}
	}
	return w.node.MemberNames(needed)
}

// names returns the sorted names of the VMs that are in one of some states.
func names(vms []*v1.VM, states ...v1.VM_State) (found []string) {
	for _, v := range vms {
		if slices.Contains(states, v.State) {
			found = append(found, v.Name)
		}
	}
	slices.Sort(found)
	return found
}

// subject lists names, followed by the form of a verb that agrees with them.
func subject(names []string, singular, plural string) string {
	if len(names) == 1 {
		return names[0] + " " + singular
	}
	return events.List(names) + " " + plural
}

// either lists one or more alternatives.
func either(names []string) string {
	switch len(names) {
	case 1:
		return names[0]
	case 2:
		return names[0] + " or " + names[1]
	}
	return "one of " + events.List(names)
}
