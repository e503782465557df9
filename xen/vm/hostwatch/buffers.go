package hostwatch

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/core/health"
	"holdfast/xen/hypervisor"
)

// checkBuffers reports the VMs whose output this host could not hold back, whether they run here or would after a failover. It also
// tells the engine, which then lets no other host take over from this one (R1). bypass is that of hypervisor.PortRepair.
func (p *Ports) checkBuffers(bypass func(hypervisor.Definition) string) {
	var faults []health.Fault
	var bypassed []model.VMID
	if bypass != nil {
		vms, err := p.protectedVMs()
		if err != nil {
			return // the node has ended
		}
		for _, vm := range vms {
			if cause := bypass(vm.definition); cause != "" {
				faults = append(faults, health.Fault{Name: vm.name, VMs: []model.VMID{vm.id}, Cause: cause})
				bypassed = append(bypassed, vm.id)
			}
		}
	}
	p.BufferSensor.Report(faults...)

	// The engine is told at each check, because it forgets a VM whose copy leaves the host for a while.
	for _, id := range bypassed {
		p.Node.Post(func() { p.Node.Step(&model.Event{Kind: model.EventBypassed, VM: id, Flags: model.FlagOn}) })
	}
	for _, id := range p.bypassed {
		if !slices.Contains(bypassed, id) {
			p.Node.Post(func() { p.Node.Step(&model.Event{Kind: model.EventBypassed, VM: id}) })
		}
	}
	p.bypassed = bypassed
}

type protectedVM struct {
	id         model.VMID
	name       string
	definition hypervisor.Definition
}

// protectedVMs returns the VMs that have a home on this host, and whose output has to be held back. On shared storage the
// watchdog silences an old instance instead.
func (p *Ports) protectedVMs() ([]protectedVM, error) {
	n := p.Node
	var vms []protectedVM
	err := n.Do(func() {
		for _, c := range n.VMs() {
			if c.Level == model.LevelNone || c.Shared || !c.Homes.Has(n.Self()) {
				continue
			}
			if definition, known := n.Definition(c.VM); known {
				vms = append(vms, protectedVM{id: c.VM, name: n.VMName(c.VM), definition: definition})
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return vms, nil
}
