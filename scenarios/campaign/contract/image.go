package contract

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios"
)

// image returns why a host must not come back from an image now, in both modes; empty: it may. An image that nobody
// can tell from the newest disk loses acknowledged writes.
func (c *Contract) image(m *scenarios.Moment) string {
	id := m.Members[0]
	switch {
	case !m.World.ImageShows(id):
		return "the log has not grown since the image was taken, so nobody can tell its age"
	case c.shared || slices.ContainsFunc(c.active, func(w window) bool { return !w.off() }):
		return "those who know the image's age may not be heard when its host starts"
	}
	for i := range c.script.VMs {
		if cfg := m.World.Config(m.World.VM(c.script.VMs[i].Name)); cfg.Recovery == id {
			return "the recovery point would go back"
		}
	}
	return ""
}

// neededCopy reports whether some VM may have no copy in sync but that on the host, which is about to count as stale.
func (c *Contract) neededCopy(m *scenarios.Moment) bool {
	id, unsettled := m.Members[0], c.ended != 0 && m.At-c.ended < c.settle()
	for i := range c.script.VMs {
		vm := &c.script.VMs[i]
		cfg := m.World.Config(m.World.VM(vm.Name))
		if !vm.Shared && cfg.InSync.Has(id) && (cfg.InSync == model.Nodes(id) || unsettled) {
			return true
		}
	}
	return false
}

// stranded reports whether the only copy of a VM is on the host whose log went back.
func (c *Contract) stranded() bool {
	for i := range c.script.VMs {
		if c.rolled > 0 && c.world.Config(c.world.VM(c.script.VMs[i].Name)).InSync == model.Nodes(c.wentBack) {
			return true
		}
	}
	return false
}

// clone lets a clone run only while everybody hears the true member, in both modes. Where that is silent, the clone is
// taken for the member at new addresses.
func (c *Contract) clone(m *scenarios.Moment) (faults.Fault, string) {
	f := m.Fault
	if m.At < c.undisturbed && ends[f.Kind] == nil && f.Kind != faults.HealAll {
		return faults.Fault{}, "all members have to hear each other until a clone or an old image is found out"
	}
	if f.Kind != faults.Clone {
		return f, ""
	}
	switch {
	case len(m.Members) != 1 || !m.World.Members().All().Has(m.Members[0]):
		return faults.Fault{}, "there is no such member to clone"
	case f.For == 0 || !c.quiet(m.At) || len(c.leaving) > 0:
		return faults.Fault{}, "the true member may not be heard for as long as its clone runs"
	}
	c.undisturbed = m.At + f.For
	return f, ""
}
