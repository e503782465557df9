package placement

import (
	"context"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// RefusedError is the engine's refusal of a statement, which is nearly always for lack of quorum.
type RefusedError struct {
	Code model.Code
	Why  string
}

func (e RefusedError) Error() string { return e.Why }

// Sync returns when the log has the rules that follow from its documents, and from the capacities and the VM of a proposal. The log
// then admits that VM by the same numbers as View does. Sync is not for the loop.
func (c *Controller) Sync(ctx context.Context, p Proposal) error {
	for id, mib := range p.Capacities {
		if err := c.raiseCapacity(ctx, id, mib); err != nil {
			return err
		}
	}
	return c.commitAll(ctx, func() model.Command { return c.nextStatement(Proposal{VM: p.VM, Name: p.Name, MemoryMiB: p.MemoryMiB}) })
}

// raiseCapacity publishes a higher capacity in the name of a host, whose own update may be late or within its tolerance.
func (c *Controller) raiseCapacity(ctx context.Context, id model.NodeID, mib uint32) error {
	written := false
	return c.commitAll(ctx, func() model.Command {
		d := c.published(id)
		if written || d.CapacityMiB == 0 || d.CapacityMiB >= mib {
			return model.Command{}
		}
		if id == c.node.Self() { // it may include a guest that was just taken in
			c.cfg.Inventory.NoteCapacity(mib)
		}
		d.CapacityMiB, written = mib, true
		return c.node.Write(hostKey(id), d)
	})
}

// commitAll commits the commands that next returns in the loop, until it returns a zero one. It is not for the loop.
func (c *Controller) commitAll(ctx context.Context, next func() model.Command) error {
	for {
		var command model.Command
		if err := c.node.Do(func() { command = next() }); err != nil || command.Kind == 0 {
			return err
		}
		answer, err := c.node.Ask(ctx, command)
		if err != nil {
			return err
		}
		if answer.Kind == model.NoticeRefused && answer.Code != model.CodeChanged {
			return RefusedError{answer.Code, answer.Detail}
		}
	}
}

// nextStatement returns the first statement that the log lacks, or a zero command. Each is computed from the newest state, so that two
// members which do this at once agree.
func (c *Controller) nextStatement(p Proposal) model.Command {
	if !c.Active() || c.tooNew() {
		return model.Command{}
	}
	state := c.node.Pool()
	var vms []model.VMID
	for _, v := range state.VMs() {
		vms = append(vms, v.VM)
	}
	if p.VM != 0 {
		vms = append(vms, p.VM)
	}
	if list := statements(state.Rules(), c.desired(p), state.Members().Hosts, vms); len(list) > 0 {
		return list[0]
	}
	return c.nextRepairRule()
}

// nextRepairRule is like nextStatement for the rules by which hosts and VMs are taken out of service.
func (c *Controller) nextRepairRule() model.Command {
	state, policies := c.node.Pool(), c.Policies()
	if state.Document(policiesKey).Revision == 0 {
		return model.Command{}
	}
	for id := range state.Members().Hosts.All() {
		rule := policies.Host(c.node.MemberName(id)).Repair
		if state.Health(pool.Part{Component: model.ComponentHost, Node: id}).Rule != rule {
			return model.Command{Kind: model.CommandRepair, Component: model.ComponentHost, Node: id, Repair: rule}
		}
	}
	for _, v := range state.VMs() {
		rule := policies.VM(c.node.DefinedName(v.VM)).Repair
		if state.Health(pool.Part{Component: model.ComponentVM, VM: v.VM}).Rule != rule {
			return model.Command{Kind: model.CommandRepair, Component: model.ComponentVM, VM: v.VM, Repair: rule}
		}
	}
	return model.Command{}
}
