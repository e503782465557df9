package status

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// hasUnmirroredDisks reports whether a VM was protected without its disks, as an earlier release did on a host without disks.folder.
func (r *Reporter) hasUnmirroredDisks(c *pool.Config) bool {
	if c.Level == model.LevelNone || c.Shared {
		return false
	}
	spec := r.cfg.Inventory.Spec(c.VM)
	return spec != nil && len(spec.Disks) > 0 && spec.Definition.Disks == nil
}
