package policies

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/faults/lex"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/member/setting"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/policyfile"
)

// inspectSet is for the command that changes settings of a VM, member or group.
func (m *Commands) inspectSet(ctx context.Context, r runner.Request) (runner.Planner, error) {
	if len(r.GetSet().GetPolicy()) == 0 {
		return m.planVMSettings, nil
	}
	return m.inspectPolicies(ctx, func(policies *policyfile.Policies) (*runner.Plan, error) { return m.editSet(r, policies) })
}

func (m *Commands) editSet(r runner.Request, policies *policyfile.Policies) (*runner.Plan, error) {
	name, values := r.GetSet().GetName(), r.GetSet().GetPolicy()
	kind, err := m.kindOf(name, policies)
	if err != nil {
		return nil, err
	}
	var words []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if words = append(words, key+"="+values[key]); m.isWitness(name) && key != "site" && values[key] != "default" {
			return nil, runner.Refuse(model.CodeInvalid, name+" is the witness, which has only a site.", "")
		}
		if err := policies.Set(kind, name, key, values[key]); err != nil {
			return nil, wrongKey(kind, name, key, values[key], err)
		}
	}
	if group := policies.VM(name).Group; values["group"] != "" && group != "" && m.inPool(group) {
		return nil, runner.Refuse(model.CodeExists, group+" is a VM or member, so no group can have that name.", "")
	}
	p := &runner.Plan{
		Command: api.Command(append([]string{"set", name}, words...)...),
		Action:  fmt.Sprintf("set %s for %s", events.List(words), name), Result: fmt.Sprintf("%s now has %s.", name, events.List(words)),
		Detail: setsLevelOf(func(vm string) bool {
			return kind == policyfile.VM && vm == name && values["group"] != "" || values["level"] != "" && policies.VM(vm).Group == name
		}),
	}
	switch kind {
	case policyfile.Host:
		p.Member = name
	case policyfile.VM:
		p.VM = name
	}
	return p, nil
}

// wrongKey refuses a key or a value. Two keys of groups and hosts are also things that a VM has, which other commands change.
func wrongKey(kind policyfile.Kind, name, key, value string, err error) error {
	text, next := "Cannot set "+name+": "+err.Error()+".", "holdfast set --help"
	switch {
	case kind != policyfile.VM || value == setting.Reset:
	case key == "level":
		text, next = text+" To change the level of a VM, use protect.", api.Command("protect", name, value)
	case key == "memory":
		text, next = text+" To change the memory of a VM, use config.", api.Command("config", name, "memory="+value)
	}
	return runner.Refuse(model.CodeInvalid, text, next)
}

func (m *Commands) isWitness(name string) bool {
	witness := m.node.Pool().Members().Witness
	return witness != model.NoNode && m.node.MemberName(witness) == name
}

func (m *Commands) inPool(name string) bool {
	return m.node.FindVM(name) != 0 || m.node.FindMember(name) != model.NoNode
}

// kindOf says what a name stands for. The policies may know a VM or host that is not in the pool.
func (m *Commands) kindOf(name string, policies *policyfile.Policies) (policyfile.Kind, error) {
	switch {
	case m.node.FindVM(name) != 0:
		return policyfile.VM, nil
	case m.node.FindMember(name) != model.NoNode:
		return policyfile.Host, nil
	}
	for _, kind := range policyfile.Kinds() {
		if slices.Contains(policies.Names(kind), name) {
			return kind, nil
		}
	}
	names := slices.Concat(m.VMNames(), m.node.MemberNames(m.node.Pool().Members().All()), policies.Names(policyfile.Group))
	text := fmt.Sprintf("The pool has no VM, member or group %s.%s", name, runner.Suggest(name, names))
	return "", runner.Refuse(model.CodeUnknownVM, text, "holdfast policies")
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// inspectApart is for the command that keeps VMs apart, or ends that.
func (m *Commands) inspectApart(ctx context.Context, asked runner.Request) (runner.Planner, error) {
	r := asked.GetApart()
	if len(r.GetVms()) == 0 {
		return runner.Failing(runner.Refuse(model.CodeInvalid, "The request names no VMs.", "holdfast apart --help")), nil
	}
	return m.inspectPolicies(ctx, func(policies *policyfile.Policies) (*runner.Plan, error) {
		known := setOf(append(m.VMNames(), policies.Names(policyfile.VM)...))
		for _, name := range r.GetVms() {
			if !known[name] {
				return nil, m.UnknownVM(name, "holdfast status")
			}
		}
		p, vms := &runner.Plan{Command: api.Command(append([]string{"apart"}, r.GetVms()...)...)}, events.List(r.GetVms())
		switch {
		case r.GetRemove():
			p.Command, p.Action, p.Result = p.Command+" --remove", "stop keeping "+vms+" apart", "The rule for "+vms+" is removed."
			policies.RemoveApart(r.Vms)
			p.Warning = remainingSeparations(policies, r.Vms)
			return p, nil
		case r.GetCopies():
			p.Command, vms = p.Command+" --copies", "all copies of "+vms
		}
		p.Action, p.Result = "keep "+vms+" apart", "The pool keeps "+vms+" on different hosts."
		if err := policies.KeepApart(r.GetVms(), r.GetCopies()); err != nil {
			return nil, runner.Refuse(model.CodeInvalid, "The rule is not valid: "+err.Error()+".", "holdfast apart --help")
		}
		return p, nil
	})
}

// remainingSeparations returns a sentence, after a space, for each rule that keeps two of some VMs apart.
func remainingSeparations(policies *policyfile.Policies, vms []string) (sentences string) {
	for _, s := range policies.Separations() {
		both := slices.DeleteFunc(slices.Clone(s.VMs), func(vm string) bool { return !slices.Contains(vms, vm) })
		if len(both) > 1 {
			sentences += fmt.Sprintf(" The rule %q still keeps %s apart.", s, events.List(both))
		}
	}
	return sentences
}

// inspectApply is for the command that replaces all policies with those of a file.
func (m *Commands) inspectApply(ctx context.Context, r runner.Request) (runner.Planner, error) {
	name := cmp.Or(r.GetApply().GetFileName(), "FILE")
	words := runner.Plan{Command: api.Command("apply", name), Action: "apply the policies in " + name, Result: "The policies in " + name + " are applied."}
	if r.GetApply().GetFile() == "" && r.GetApply().GetFileName() == "" { // a forgotten field must not remove all policies
		return runner.Failing(runner.Refuse(model.CodeInvalid, "The request has no file.", "holdfast apply --help")), nil
	}
	file, err := policyfile.Parse(r.GetApply().GetFile())
	if err != nil {
		return runner.Failing(badFile(name, err)), nil
	}
	if err := placement.CheckSize(&file.Policies); err != nil { // the loop must not get more than the pool stores
		return func(runner.Request) (*runner.Plan, error) { return nil, m.Invalid(err) }, nil
	}
	return m.inspectPolicies(ctx, func(policies *policyfile.Policies) (*runner.Plan, error) {
		p := words
		*policies, p.Detail = *file.Clone(), setsLevelOf(func(string) bool { return true })
		var err error
		if p.Warning, err = m.checkNames(file); err != nil {
			return nil, badFile(name, err)
		}
		return &p, nil
	})
}

// maxUnknownNames is how many names that the pool does not have get a warning of their own. Each is compared with all that it has.
const maxUnknownNames = 10

// checkNames refuses a file that takes a name of the pool for something else, and warns of names that the pool does not have.
func (m *Commands) checkNames(file *policyfile.File) (warning string, err error) {
	vms, unknown := setOf(m.VMNames()), 0
	for _, kind := range policyfile.Kinds() {
		for _, name := range file.Names(kind) {
			at, vm, member := file.Mentions[kind][name], vms[name], m.node.FindMember(name) != model.NoNode
			if why := m.conflict(kind, name, vm, member, &file.Policies); why != "" {
				return "", &policyfile.Error{Position: at, Reason: why}
			}
			if kind == policyfile.Group || vm || member {
				continue
			}
			if unknown++; unknown <= maxUnknownNames {
				warning += m.warnOfUnknown(kind, name, at)
			}
		}
	}
	if unknown > maxUnknownNames {
		warning += fmt.Sprintf(" In all, %d names are not in the pool.", unknown)
	}
	return warning, nil
}

func badFile(name string, err error) error {
	text := name + ", " + err.Error()
	if !strings.HasSuffix(text, "?") {
		text += "."
	}
	return runner.Refuse(model.CodeInvalid, text, "")
}

// conflict returns why a file cannot have policies for a name, or "". vm and member say what the pool has of that name.
func (m *Commands) conflict(kind policyfile.Kind, name string, vm, member bool, policies *policyfile.Policies) string {
	switch host := policies.Host(name); {
	case kind == policyfile.Group && (vm || member):
		return name + " is a VM or member, so no group can have that name"
	case kind == policyfile.VM && member && !vm:
		return name + " is a member of the pool, not a VM"
	case kind == policyfile.Host && vm && !member:
		return name + " is a VM, not a host"
	case kind == policyfile.Host && m.isWitness(name) && host != policyfile.HostPolicy{Site: host.Site}:
		return name + " is the witness, which has only a site"
	}
	return ""
}

// warnOfUnknown returns a sentence, after a space, about a name that the pool does not have. It may be misspelt, or be added later.
func (m *Commands) warnOfUnknown(kind policyfile.Kind, name string, at policyfile.Position) string {
	names := m.VMNames()
	if kind == policyfile.Host {
		names = m.node.MemberNames(m.node.Pool().Members().All())
	}
	text := fmt.Sprintf(" Line %d: %.80s is not in the pool, so its policies apply once it is added.", at.Line, name)
	if nearest := lex.Nearest(name, names); nearest != "" {
		text += " Did you mean " + nearest + "?"
	}
	return text
}

// maySetHost reports whether a set command is about anything but a VM or group. An unknown name may be that of a joining member.
func (m *Commands) maySetHost(r runner.Request) bool {
	kind, err := m.kindOf(r.GetSet().GetName(), m.cfg.Placement.Policies())
	return err != nil || kind == policyfile.Host
}

func (m *Commands) refuseUnknownName(r runner.Request) error {
	_, err := m.kindOf(r.GetSet().GetName(), m.cfg.Placement.Policies())
	return err
}

func setLine(r runner.Request) string {
	words, values := []string{"set", r.GetSet().GetName()}, r.GetSet().GetPolicy()
	for _, key := range slices.Sorted(maps.Keys(values)) {
		words = append(words, key+"="+values[key])
	}
	return api.Command(words...)
}

func applyLine(r runner.Request) string {
	return api.Command("apply", cmp.Or(r.GetApply().GetFileName(), "FILE"))
}
