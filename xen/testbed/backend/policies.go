package backend

import (
	"errors"
	"slices"
	"time"

	"holdfast/scenarios"
	"holdfast/scenarios/script"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/policyfile"
)

// policiesOf returns the file that an operator would write for a script. The hosts' memory is not in it: the daemons measure that.
func policiesOf(s *script.Script) (*policyfile.Policies, error) {
	var failures []error
	policies := &policyfile.Policies{}
	set := func(kind policyfile.Kind, name, key, value string) {
		failures = append(failures, policies.Set(kind, name, key, value))
	}
	for _, h := range s.Hosts {
		if h.Site != "" {
			set(policyfile.Host, h.Name, "site", h.Site)
		}
	}
	if hasCapacities(s) {
		for _, v := range s.VMs {
			set(policyfile.VM, v.Name, "balance", "on") // as all VMs are in the simulator
		}
	}
	for _, p := range s.Policies {
		if p.Kind.Apart() {
			failures = append(failures, policies.KeepApart(p.VMs, p.Kind == script.PolicyApartHomes))
			continue
		}
		for _, vm := range p.VMs {
			set(policyfile.VM, vm, "second", map[script.PolicyKind]string{script.PolicySiteOther: "other-site", script.PolicySiteSame: "same-site"}[p.Kind])
		}
	}
	return policies, errors.Join(failures...)
}

// applyPolicies is "holdfast apply", and then waits until the pool knows the memory of its hosts.
func (p *pool) applyPolicies() {
	policies, err := policiesOf(p.script)
	if err != nil {
		p.violate(scenarios.RuleSetup, "the policies cannot be written as a file: %v", err)
	}
	if policies.Empty() {
		return
	}
	answer := p.give(request{DoRequest: &v1.DoRequest{Order: &v1.DoRequest_Apply{Apply: &v1.Apply{File: policies.Format(), FileName: "the script"}}}})
	if answer.GetState() != v1.DoResponse_DONE {
		p.violate(scenarios.RuleSetup, "the policies were not applied: %s", answer.GetText())
	}
	for p.ctx.Err() == nil && !p.capacitiesKnown() {
		sleep(p.ctx, retryEvery)
	}
}

func (p *pool) capacitiesKnown() bool {
	at, err := p.connect(nil, nil)
	if err != nil {
		return false
	}
	status, err := at.daemon.Operators().Status(p.ctx)
	return err == nil && !slices.ContainsFunc(status.Members, func(m *v1.Member) bool {
		return m.CapacityBytes == 0 && slices.ContainsFunc(p.script.Hosts, func(h script.Member) bool { return h.Name == m.Name && h.Memory != 0 })
	})
}

// place is "holdfast place" for a VM whose script names no home. It returns "" if the pool has no place for it.
func (p *pool) place(v *vm) string {
	memory, err := p.lan.MemoryMiB(v.Name)
	if err != nil {
		p.violate("crash", "%s cannot be placed: %v", v.Name, err)
		return ""
	}
	question := &v1.Place{Vm: v.Name, Level: v.Level.String(), MemoryMib: uint32(memory)}
	return p.give(request{vm: v, DoRequest: &v1.DoRequest{Order: &v1.DoRequest_Place{Place: question}}}).GetPlacement().GetRunsOn()
}

// choosesHosts reports whether the policies choose the first host of a VM. Among equal ones they take the lowest number.
func (p *pool) choosesHosts() bool {
	return slices.ContainsFunc(p.script.VMs, func(v script.VM) bool { return v.Home == "" })
}

func hasCapacities(s *script.Script) bool {
	return slices.ContainsFunc(s.Hosts, func(h script.Member) bool { return h.Memory != 0 })
}

// protectAll protects the VMs that a script begins with: all at once, unless their order decides which goes where.
func (p *pool) protectAll() {
	inTurn := p.choosesHosts() || hasCapacities(p.script)
	for _, v := range p.vms {
		switch {
		case v.Later:
		case inTurn:
			p.protect(v, true)
			p.waitUntil(p.formed) // the member that is asked next has to know of it
		default:
			p.goroutines.Go(func() { p.protect(v, true) })
		}
	}
}

// giveAfterNewVMs gives an order once no VM is being added. If both want the same memory at the same moment, the new VM gets it in the
// simulator. Here the order of goroutines would decide.
func (p *pool) giveAfterNewVMs(r request) {
	sleep(p.ctx, time.Millisecond)
	if p.waitUntil(func() bool { return !slices.ContainsFunc(p.vms, func(v *vm) bool { return v.adding.Load() }) }) {
		p.give(r)
	}
}
