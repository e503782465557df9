package manage

import (
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
)

// A VM that has failed over has two former homes. One has its recovery copy, and recovery add replaces that one. The other gets the
// second copy after the fail-back, and move-copy replaces it.

func isSecondFormerHome(c *pool.Config, host model.NodeID) bool {
	return c.Former.Has(host) && host != c.Recovery
}

// planFormerHome plans to have another host get a VM's second copy when the VM fails back.
func (m *recoveryCommands) planFormerHome(c *pool.Config, to model.NodeID, hosts survey) (*plan, error) {
	vm, from, successor := m.node.VMName(c.VM), m.node.MemberName(c.Former.Other(c.Recovery)), m.node.MemberName(to)
	p := &plan{
		engineCommand: model.Command{Kind: model.CommandAddRecovery, VM: c.VM, Node: to}, vm: vm,
		command: api.Command("move-copy", vm, "--from", from, "--to", successor),
		action:  fmt.Sprintf("have %s fail back to %s in place of %s", vm, successor, from),
		result:  fmt.Sprintf("%s gets the second copy of %s when that fails back to %s.", successor, vm, m.node.MemberName(c.Recovery)),
		impact:  noImpact,
	}
	if c.Hosts().Has(to) {
		return nil, refuse(model.CodeRecoveryCopy, fmt.Sprintf("%s is a present or former host of %s already. Choose another one.", successor, vm), "")
	}
	if err := m.admitRecovery(p, c, nil, hosts); err != nil {
		return nil, err
	}
	p.engineCommand.Node, p.engineCommand.Homes, p.engineCommand.Retain = c.Recovery, model.Nodes(c.Recovery, to), true
	p.engineCommand.Target = time.Duration(c.TargetMS) * time.Millisecond
	return p, nil
}
