package guestconfig

import (
	"cmp"
	"slices"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// DefaultBridge stands for the bridge of a NIC whose configuration names none.
const DefaultBridge = "xenbr0"

// Bridges returns the sorted names of the bridges that a guest's NICs are on.
func (s *Spec) Bridges() (names []string) {
	for _, nic := range s.NICs {
		names = append(names, cmp.Or(nic.Bridge, DefaultBridge))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (xl) RenameBridges(d hypervisor.Definition, names map[string]string) hypervisor.Definition {
	if len(names) == 0 {
		return d
	}
	c, err := xlcfg.Parse(d.Config)
	if err != nil {
		return d // whoever uses it reports that
	}
	vifs := slices.Clone(c["vif"])
	for i, nic := range c.NICs() {
		if name, renamed := names[cmp.Or(nic.Bridge, DefaultBridge)]; renamed {
			vifs[i] = xlcfg.SetOption(vifs[i], "bridge", name)
		}
	}
	if !slices.Equal(vifs, c["vif"]) {
		d.Config += "\n" + xlList("vif", vifs) // the last setting of a name counts
	}
	return d
}
