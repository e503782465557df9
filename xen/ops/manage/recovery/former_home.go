package recovery

import (
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/runner"
)

// A VM that has failed over has two former homes. One has its recovery copy, and recovery add replaces that one. The other gets the
// second copy after the fail-back, and move-copy replaces it.
func IsSecondFormerHome(c *pool.Config, host model.NodeID) bool {
	return c.Former.Has(host) && host != c.Recovery
}

// PlanFormerHome plans to have another host get a VM's second copy when the VM fails back.
func (m *Commands) PlanFormerHome(c *pool.Config, to model.NodeID, hosts admission.Survey) (*runner.Plan, error) {
	vm, from, successor := m.node.VMName(c.VM), m.node.MemberName(c.Former.Other(c.Recovery)), m.node.MemberName(to)
	p := &runner.Plan{
		EngineCommand: model.Command{Kind: model.CommandAddRecovery, VM: c.VM, Node: to}, VM: vm,
		Command: api.Command("move-copy", vm, "--from", from, "--to", successor),
		Action:  fmt.Sprintf("have %s fail back to %s in place of %s", vm, successor, from),
		Result:  fmt.Sprintf("%s gets the second copy of %s when that fails back to %s.", successor, vm, m.node.MemberName(c.Recovery)),
		Impact:  runner.NoImpact,
	}
	if c.Hosts().Has(to) {
		return nil, runner.Refuse(model.CodeRecoveryCopy, fmt.Sprintf("%s is a present or former host of %s already. Choose another one.", successor, vm), "")
	}
	if err := m.admitRecovery(p, c, nil, hosts); err != nil {
		return nil, err
	}
	p.EngineCommand.Node, p.EngineCommand.Homes, p.EngineCommand.Retain = c.Recovery, model.Nodes(c.Recovery, to), true
	p.EngineCommand.Target = time.Duration(c.TargetMS) * time.Millisecond
	return p, nil
}
