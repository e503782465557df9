package manage

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/ops/machines"
	"holdfast/xen/pool/activity"
)

// machineCommands change the members' machines. Package machines carries them out.
type machineCommands struct{ *core }

// jobPlanner checks a job outside the loop. target is the member that the command names, if it has such a field.
type jobPlanner func(ctx context.Context, r request, target machines.Target) (*machines.Job, error)

// inspectJob returns the inspector of a command that is a job.
func (m *machineCommands) inspectJob(planJob jobPlanner) inspector {
	return func(ctx context.Context, r request) (planner, error) {
		target, err := m.findTarget(r)
		if err == nil && r.amountsToRoot() {
			err = m.requireRoot(ctx, r)
		}
		var job *machines.Job
		if err == nil {
			job, err = planJob(ctx, r, target)
		}
		if err != nil {
			return failing(answerRefusal(err)), nil
		}
		return func(r request) (*plan, error) { return m.planOfJob(r, target, job), nil }, nil
	}
}

func (m *machineCommands) findTarget(r request) (machines.Target, error) {
	if r.GetUpdate() != nil || r.GetAddLink() != nil {
		return machines.Target{}, nil
	}
	name := r.argument("member")
	found, err := m.findMembers([]string{name}, r.GetAddBridge() != nil || r.GetQualify() != nil)
	return machines.Target{ID: found[name], Name: name}, err
}

// findMembers returns the numbers of some members, by name. It must not be called in the loop.
func (m *machineCommands) findMembers(names []string, onlyHosts bool) (map[string]model.NodeID, error) {
	found := map[string]model.NodeID{}
	refusal, err := inLoop(m.node, func() (refusal error) {
		for _, name := range names {
			if onlyHosts {
				found[name], refusal = m.findHost(name)
			} else if found[name] = m.node.FindMember(name); found[name] == model.NoNode {
				refusal = m.unknownMember("member "+name, name, m.node.Members().All())
			}
			if refusal != nil {
				break
			}
		}
		return refusal
	})
	return found, cmp.Or(err, refusal)
}

// amountsToRoot reports whether a command supplies code or a key for root, or overrides the protection of data.
func (r request) amountsToRoot() bool {
	return r.GetUpdate().GetKit() != "" || r.GetAddSshKey() != nil || r.GetUseDisks().GetDestroy()
}

// requireRoot relies on the caller's role: over the socket, only root is an administrator.
func (m *machineCommands) requireRoot(ctx context.Context, r request) error {
	if api.CallerOf(ctx).Via == api.ViaSocket {
		return nil
	}
	self, err := inLoop(m.node, m.node.SelfName)
	if err != nil {
		return err
	}
	if err = m.cfg.Machines.CheckRootPassword(ctx, self, r.RootPassword); err != nil && r.RootPassword != "" {
		m.cfg.Events.Denied(r.principal.Name, "", "", "the operation "+r.field().JSONName()+", with a password that was not root's")
	}
	return err
}

func (m *machineCommands) planOfJob(r request, target machines.Target, job *machines.Job) *plan {
	p := &plan{
		local: true, unconditional: true, engineCommand: model.Command{Node: target.ID}, member: target.Name, command: machineLine(r),
		action: job.Action, consequence: job.Preview, impact: job.Impact, warning: job.Warning, revision: job.Revision,
	}
	if r.GetUseDisks() != nil {
		p.identities = identities{identityKey("set of disks on", target.Name): job.Revision}
	}
	p.run = func(ctx context.Context) (err error) {
		if err = p.record.Commit(); err == nil { // a helper cannot be called back
			p.result, err = job.Run(ctx, p.setPercent)
		}
		return answerRefusal(err)
	}
	return p
}

func (m *machineCommands) inspectUpdate(ctx context.Context, r request) (planner, error) {
	if r.GetUpdate().GetCancel() {
		return m.planCancelUpdate, nil
	}
	return m.inspectJob(m.update)(ctx, r)
}

func (m *machineCommands) planCancelUpdate(r request) (*plan, error) {
	if asked := r.GetUpdate(); len(asked.Members) > 0 || asked.Kit != "" {
		return nil, refuse(model.CodeInvalid, "A cancellation takes neither members nor a kit.", "holdfast update --cancel")
	}
	job, err := m.cfg.Machines.PlanCancel()
	if err != nil {
		return nil, answerRefusal(err)
	}
	return m.planOfJob(r, machines.Target{}, job), nil
}

func (m *machineCommands) update(ctx context.Context, r request, _ machines.Target) (*machines.Job, error) {
	found, err := m.findMembers(r.GetUpdate().GetMembers(), false)
	if err != nil {
		return nil, err
	}
	var members model.NodeSet
	for _, id := range found {
		members = members.With(id)
	}
	return m.cfg.Machines.PlanUpdate(ctx, r.principal.Name, members, r.GetUpdate().GetKit(), r.GetUpdate().GetSha256())
}

func (m *machineCommands) reboot(ctx context.Context, r request, t machines.Target) (*machines.Job, error) {
	return m.cfg.Machines.PlanReboot(ctx, r.principal.Name, t)
}

func (m *machineCommands) useDisks(ctx context.Context, r request, t machines.Target) (*machines.Job, error) {
	return m.cfg.Machines.PlanDisks(ctx, t, r.GetUseDisks())
}

func (m *machineCommands) addBridge(ctx context.Context, r request, t machines.Target) (*machines.Job, error) {
	return m.cfg.Machines.PlanBridge(ctx, t, r.GetAddBridge())
}

func (m *machineCommands) addSSHKey(ctx context.Context, r request, t machines.Target) (*machines.Job, error) {
	return m.cfg.Machines.PlanSSHKey(ctx, t, r.GetAddSshKey().GetKey())
}

func (m *machineCommands) qualify(ctx context.Context, _ request, self machines.Target) (*machines.Job, error) {
	return m.cfg.Machines.PlanQualification(ctx, self)
}

func (m *machineCommands) addLink(ctx context.Context, r request, _ machines.Target) (*machines.Job, error) {
	asked := r.GetAddLink()
	found, err := m.findMembers(slices.Sorted(maps.Keys(asked.GetNics())), true)
	if err != nil {
		return nil, err
	}
	nics := map[model.NodeID]string{}
	for name, id := range found {
		nics[id] = asked.Nics[name]
	}
	return m.cfg.Machines.PlanLink(ctx, r.principal.Name, asked.GetLink(), nics)
}

func hostOfQualification(r request) string { return r.GetQualify().GetMember() }

func formOfUpdate(r request) activity.Command {
	return formIf(r.GetUpdate().GetCancel(), activity.CancelUpdate)
}

// machineLine returns one of these commands as it is typed.
func machineLine(r request) string {
	switch command := r.Order.(type) {
	case *v1.DoRequest_RebootMember:
		return typed("host reboot {member}")(r)
	case *v1.DoRequest_UseDisks:
		return api.Command(append([]string{"host", "use-disks", command.UseDisks.GetMember(), command.UseDisks.GetUse()}, command.UseDisks.GetDisks()...)...)
	case *v1.DoRequest_AddBridge:
		return typed("host add-bridge {member} {bridge} {nic}")(r)
	case *v1.DoRequest_AddLink:
		return typed("host add-link {link} HOST=NIC HOST=NIC")(r)
	case *v1.DoRequest_AddSshKey:
		return typed("host add-key {member} FILE")(r)
	case *v1.DoRequest_Qualify:
		return "holdfast qualify"
	}
	if r.GetUpdate().GetCancel() {
		return "holdfast update --cancel"
	}
	words := append([]string{"update"}, r.GetUpdate().GetMembers()...)
	if kit := r.GetUpdate().GetKit(); kit != "" {
		words = append(words, "--kit", kit)
	}
	return api.Command(words...)
}
