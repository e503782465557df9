package inventory

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/health"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// Described reports whether this host has inspected itself since its daemon started, and the pool's log has the result. Until then
// the others go by the processor that it had before it rebooted.
func (inv *Inventory) Described() bool {
	return inv.checked != nil && !inv.cfg.Cluster.ReleasePending()
}

// reportProcessors reports the ft guests that could not resume on their secondary's processor. At other levels a failover is a boot.
func (inv *Inventory) reportProcessors() {
	var faults []health.Fault
	for _, c := range inv.node.Pool().VMs() {
		if conflict, found := errors.AsType[*guestconfig.ProcessorConflict](inv.checkProcessors(&c)); found {
			faults = append(faults, health.Fault{
				Name: inv.node.VMName(c.VM), VMs: []model.VMID{c.VM},
				Cause: conflict.Cause + ", so " + conflict.Effect, Advice: conflict.Advice + ".",
			})
		}
	}
	inv.cpuSensor.Report(faults...)
}

// checkProcessors judges a VM on its primary, which knows the guest.
func (inv *Inventory) checkProcessors(c *pool.Config) error {
	self := inv.node.Self()
	if c.Level != model.LevelFT || c.Off || c.Primary != self {
		return nil
	}
	spec, v := inv.Spec(c.VM), inv.cfg.Guests.Find(c.VM)
	if spec == nil || v == nil || v.State().Domain == nil {
		return nil
	}
	return spec.WithFeatures(v.CPUFeatures()).CheckProcessors(inv.host(self), inv.host(c.Partner(self)))
}

// featuresOf returns the CPU features of a guest on this host, which need not be the pool's yet, or "". It is not for the loop.
func (inv *Inventory) featuresOf(definition hypervisor.Definition) string {
	spec, err := inv.cfg.Toolstack.Parse(definition)
	if err != nil {
		return ""
	}
	domain, err := inv.cfg.Hypervisor.Find(spec.Name)
	if err != nil || domain == nil {
		return ""
	}
	features, _ := domain.CPUFeatures() // without them, admission demands equal processors
	return features
}
