package manage

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
)

// planDiscardCopy plans to give up the diverged copy that a host has kept after a split brain. Only that host knows for certain
// that it has one.
func (m *lastResortCommands) planDiscardCopy(r request) (*plan, error) {
	on := r.GetDiscardCopy().GetOn()
	p, host, err := m.planForCopy(model.OrderDiscardCopy, "discard-copy", r.GetDiscardCopy().GetVm(), on)
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.order.VM)
	if diverged := m.cfg.Status.DivergedOn(c.VM) | m.node.Diverged(c.VM); !diverged.Has(host) {
		return nil, refuse(model.CodeInvalid, fmt.Sprintf("%s has no diverged copy of %s.", on, p.vm), api.Command("status", p.vm))
	}
	if !m.heard().Has(host) {
		return nil, refuse(model.CodeNoAnswer, on+" has the copy, and does not respond.", "holdfast status")
	}
	fate := "deleted"
	if c.Hosts().Has(host) {
		fate = "overwritten by a resync"
	}
	p.action = fmt.Sprintf("discard the diverged copy of %s on %s", p.vm, on)
	p.consequence = fmt.Sprintf("The copy of %s on %s will be %s. The writes that only it has are LOST, although they were acknowledged to clients.",
		p.vm, on, fate)
	if (m.usableInSync(&c) & m.heard()).Empty() {
		p.warning += " No host with a usable in-sync copy responds, so this may be the LAST COPY of " + p.vm + "."
	}
	p.result = fmt.Sprintf("The diverged copy of %s on %s is %s.", p.vm, on, fate)
	return p, nil
}
