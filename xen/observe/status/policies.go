package status

import (
	"maps"
	"slices"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/policyfile"
)

// addPolicies adds what is set, how much memory is committed, and the rules that do not hold.
func (w *view) addPolicies(s *v1.StatusResponse) {
	rules := w.cfg.Placement
	if !rules.Active() {
		return
	}
	policies, placed := rules.Policies(), rules.View(placement.Proposal{})
	for _, m := range s.Members {
		id := w.node.FindMember(m.Name)
		m.Site = policies.Host(m.Name).Site
		m.CapacityBytes, m.CommittedBytes = uint64(placed.Rules.Host(id).Memory)<<20, placed.Load(id).Memory()<<20
	}
	broken := append(rules.Broken(placement.Proposal{}), rules.WrongLevels()...)
	for _, item := range broken {
		s.BrokenRules = append(s.BrokenRules, item.Text)
	}
	w.toDo = append(w.toDo, broken...)
	if !policies.Empty() {
		s.Policies = describePolicies(policies)
	}
}

// addStartOrder adds a VM's group and start order, and says for which VMs it waits.
func (w *view) addStartOrder(v *v1.VM, id model.VMID) {
	policy := w.cfg.Placement.Policies().VM(v.Name)
	v.Group, v.StartOrder = policy.Group, uint32(policy.StartOrder)
	if earlier := w.cfg.Placement.WaitsFor(id); len(earlier) > 0 && v.State == v1.VM_STARTING {
		v.Note = "waits for " + events.List(earlier) + ", as the start order demands"
	}
}

func describePolicies(p *policyfile.Policies) *v1.Policies {
	table := func(kind policyfile.Kind) map[string]*v1.Policies_Settings {
		all := map[string]*v1.Policies_Settings{}
		for _, name := range p.Names(kind) {
			all[name] = &v1.Policies_Settings{Values: maps.Clone(p.Of(kind, name))}
		}
		return all
	}
	described := &v1.Policies{Hosts: table(policyfile.Host), Groups: table(policyfile.Group), Vms: table(policyfile.VM), File: p.Format()}
	for _, rule := range p.Apart {
		described.Apart = append(described.Apart, &v1.Apart{Vms: slices.Clone(rule.VMs), Copies: rule.Copies})
	}
	return described
}
