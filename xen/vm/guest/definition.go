package guest

import (
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// followDefinition takes over the VM's definition from the pool's log. Disks may grow and the disc may change at any time. Everything
// else changes only in the entry that switches the VM on, when its primary has no guest any more.
func (v *VM) followDefinition() {
	n := v.env.Node
	definition, known := n.Definition(v.ID())
	switch {
	case !known || v.since <= n.Pool().Past(v.ID()): // the VM was forgotten, and another one may have its number
	case v.sameMachine(definition):
		if definition.Config != v.definition.Config {
			v.definition.Config = definition.Config
			v.dropPrecreated()
			v.InsertDisc()
		}
		if v.outdated = false; v.volume != nil && definition.Disks != nil {
			v.dropPrecreated()
			v.volume.Redefine(definition.Disks)
		}
	case v.instance != nil: // this host was cut off with a guest that the pool went on without, and which is about to be fenced
		v.outdated = true
	default:
		v.reconfigure(definition)
	}
}

// sameMachine reports whether a definition differs from the VM's in no more than the disc, and the sizes and properties of disks.
func (v *VM) sameMachine(b hypervisor.Definition) bool {
	a := v.definition
	return (a.Config == b.Config || guestconfig.OnlyDiscDiffers(v.cfg.Toolstack, a, b)) &&
		(a.Disks == nil || b.Disks == nil || len(a.Disks.Removed) == len(b.Disks.Removed))
}

// reconfigure changes the definition of a VM without an instance, and destroys the paused domains that were made from the old one.
func (v *VM) reconfigure(definition hypervisor.Definition) {
	v.dropPaused() // the log can reach this host later than the first checkpoint of the new guest
	v.definition.Config, v.definition.Disks, v.outdated = definition.Config, definition.Disks, false
	v.port.Redefine(definition)
	if v.volume != nil && definition.Disks != nil {
		v.volume.Reconfigure(definition)
	}
	v.env.Say(events.Reconfigured)
}
