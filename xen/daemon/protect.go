package daemon

import (
	"encoding/json"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

// protect plans to change a VM's level, or to take in a guest that runs on this host.
func (o *operators) protect(r *v1.Protect, c *candidate, hosts map[model.NodeID]hypervisor.Machine) (plan, *v1.DoResponse) {
	level, known := model.ParseLevel(r.GetLevel())
	if !known {
		return plan{}, refuse(model.CodeInvalid, fmt.Sprintf("There is no level %q. Levels are none, restart, ha and ft.", r.GetLevel()), "holdfast protect --help")
	}
	p := plan{vm: r.Vm, command: api.Command("protect", r.Vm, r.Level), what: fmt.Sprintf("protect %s at level %v", r.Vm, level)}
	if id := o.d.findVM(r.Vm); id != 0 {
		p.order = model.Order{Kind: model.OrderLevel, VM: id, Level: level}
		p.done = fmt.Sprintf("%s has level %v.", r.Vm, level)
		if refused := o.staysWhereItIs(&p, r.Second); refused != nil {
			return p, refused
		}
		if refused := o.refuseConfigChange(&p, r); refused != nil {
			return p, refused
		}
		refused := o.unfit(&p, hosts) // it may add to p
		return p, refused
	}
	if c == nil {
		refused := o.unknownVM(r.Vm)
		refused.Next = p.command + " --from FILE"
		return p, refused
	}
	if c.configErr != nil {
		return p, refuse(model.CodeInvalid, o.d.sentence(c.configErr.Error()), "")
	}
	return o.takeNew(p, c, level, r, hosts)
}

// staysWhereItIs refuses to have the pool's VM copied to a host that is no home of it: another order does that.
func (o *operators) staysWhereItIs(p *plan, second string) *v1.DoResponse {
	if second == "" {
		return nil
	}
	c := o.d.node.Pool().VM(p.order.VM)
	host, refused := o.host(second)
	if refused != nil || c.Homes.Has(host) {
		return refused
	}
	other := o.d.memberName(c.Homes.Other(c.Primary))
	return refuse(model.CodeInvalid, fmt.Sprintf("%s has its second copy on %s already, and this order does not move it.", p.vm, other),
		api.Command("move-copy", p.vm, "--from", other, "--to", second))
}

// unfit refuses a level that the pool's VM cannot have.
func (o *operators) unfit(p *plan, hosts map[model.NodeID]hypervisor.Machine) *v1.DoResponse {
	c := o.d.node.Pool().VM(p.order.VM)
	if c.Level == p.order.Level {
		return nil
	}
	return o.unable(p, p.order.Level, c.Homes.Other(c.Primary), hosts)
}

// unable refuses to have a host keep the second copy of a pool's VM at a level, if it cannot.
func (o *operators) unable(p *plan, level model.Level, second model.NodeID, hosts map[model.NodeID]hypervisor.Machine) *v1.DoResponse {
	definition, known := o.d.definition(p.order.VM)
	if !known {
		return nil
	}
	g, err := readGuest(definition)
	if err == nil {
		err = g.Examine(level)
	}
	c := o.d.node.Pool().VM(p.order.VM)
	if err == nil {
		err = o.d.serves(level, g, c.Primary, second, hosts)
	}
	if err == nil && !c.Homes.Has(second) {
		err = o.d.stores(g, second, hosts)
	}
	if err != nil {
		return refuse(model.CodeInvalid, err.Error()+".", "")
	}
	if level == model.LevelNone || level < c.Level { // it asks nothing more of any host
		return nil
	}
	return o.requireSurvey(p, model.Nodes(c.Primary, second), hosts)
}

// takeNew plans to take in a guest. Without Boot it has to run here: one that runs on another host, unprotected, must not be started a second time.
func (o *operators) takeNew(p plan, c *candidate, level model.Level, r *v1.Protect, hosts map[model.NodeID]hypervisor.Machine) (plan, *v1.DoResponse) {
	d, g, self := o.d, c.guest, o.d.memberName(o.d.cfg.Engine.ID)
	if d.cfg.Hypervisor == nil {
		return p, refuse(model.CodeNotHere, self+" is the witness and runs no VMs. Give this order on the host where "+p.vm+" runs.", "")
	}
	for _, v := range d.vms {
		if v.definition.Name == p.vm {
			return p, refuse(model.CodeBusy, p.vm+" is just being taken in, or given up.", "holdfast status")
		}
	}
	switch {
	case c.domainErr != nil:
		return p, refuse(model.CodeFailed, "The hypervisor does not answer: "+c.domainErr.Error(), "")
	case c.domain == nil && !r.Boot:
		return p, refuse(model.CodeNotHere, fmt.Sprintf("No guest %s runs on %s. Give this order on the host where it runs. If it runs nowhere, have it started here.", p.vm, self),
			p.command+" --boot")
	}
	if refused := o.unsuited(c, level); refused != nil {
		return p, refused
	}
	if c.disksErr != nil {
		return p, refuse(model.CodeInvalid, o.d.sentence(c.disksErr.Error()), "")
	}
	g.definition.Disks = c.disks
	definition := g.complete()
	text, err := json.Marshal(definition)
	if err != nil {
		return p, refuse(model.CodeInvalid, err.Error(), "")
	}
	id := d.newVM()
	p.order = model.Order{Kind: model.OrderCreate, VM: id, Level: level, Node: d.cfg.Engine.ID, Number: documentDefinition, Data: string(text)}
	if c.disks != nil {
		if p.order.Disk, _, err = space(c.disks); err != nil {
			return p, refuse(model.CodeInvalid, o.d.sentence(err.Error()), "")
		}
	}
	if refused := o.chooseSecond(&p, g, r.Second, hosts); refused != nil {
		return p, refused
	}
	p.done = fmt.Sprintf("%s belongs to the pool at level %v.", p.vm, level)
	if c.domain != nil {
		p.begin = func(done func(error)) { d.takeIn(id, definition, c.domain, done) }
		p.undo = func(done func()) { d.handBack(id, done) }
	}
	return p, nil
}

// unsuited refuses a guest that cannot have the level, or that somebody else starts as well.
func (o *operators) unsuited(c *candidate, level model.Level) *v1.DoResponse {
	g, file := c.guest, c.autostart
	if err := g.Examine(level); err != nil {
		return refuse(model.CodeInvalid, err.Error()+".", "")
	}
	if err := c.autostartErr; err != nil {
		return refuse(model.CodeFailed, "It cannot be seen which guests this host starts by itself: "+err.Error(), "")
	}
	if file != "" {
		return refuse(model.CodeInvalid, fmt.Sprintf("%s starts by itself when %s boots, also while it runs on its other host. From now on the pool starts it.",
			g.definition.Name, o.d.memberName(o.d.cfg.Engine.ID)), "rm "+file)
	}
	return nil
}
