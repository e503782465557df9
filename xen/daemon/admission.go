package daemon

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

// survey asks the hosts what they have, and what they lack for the VM, if the order may give one of them a copy.
func (d *Daemon) survey(ctx context.Context, r *v1.DoRequest) (map[model.NodeID]hypervisor.Machine, error) {
	if r.GetProtect().GetLevel() == "" && r.GetMoveCopy() == nil {
		return nil, nil
	}
	stored, err := d.storedConfig(cmp.Or(r.GetProtect().GetVm(), r.GetMoveCopy().GetVm()))
	if err != nil {
		return nil, err
	}
	hosts := map[model.NodeID]hypervisor.Machine{}
	for range surveyAttempts {
		maps.Copy(hosts, d.machines(ctx, cmp.Or(stored, r.GetProtect().GetConfig())))
		var heard model.NodeSet
		if err := d.inLoop(func() { w := d.look(); heard = w.members.Hosts & w.heard }); err != nil {
			return nil, err
		}
		if unsurveyed(heard, hosts).Empty() {
			break
		}
	}
	return hosts, nil
}

// surveyAttempts is how often the hosts are asked while one that is heard has not answered. Its toolstack may be busy, or it may just have come back.
const surveyAttempts = 3

// unsurveyed returns those of some hosts that the survey has no answer from.
func unsurveyed(some model.NodeSet, hosts map[model.NodeID]hypervisor.Machine) model.NodeSet {
	for id := range hosts {
		some = some.Without(id)
	}
	return some
}

// requireSurvey deals with the hosts that an order needs and that could not be checked. One that is heard should have
// answered, so the order is refused for now. One that is down does not hold up the order, and the answer says so.
func (o *operators) requireSurvey(p *plan, needed model.NodeSet, hosts map[model.NodeID]hypervisor.Machine) *v1.DoResponse {
	d := o.d
	missing := unsurveyed(needed&d.node.Pool().Members().Hosts, hosts)
	if heard := missing & d.look().heard; !heard.Empty() {
		return refuse(model.CodeNoAnswer, fmt.Sprintf("%s did not report its memory, disk space and networks, so it is not known whether it can take %s. "+
			"If this lasts, check that xl info works there.", d.memberName(heard.First()), p.vm), p.command+" --when-ready")
	}
	for ; !missing.Empty(); missing = missing.Without(missing.First()) {
		p.caveat += fmt.Sprintf(" %s is silent, so it was not checked whether it can take %s.", d.memberName(missing.First()), p.vm)
	}
	return nil
}
