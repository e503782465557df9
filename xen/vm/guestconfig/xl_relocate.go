package guestconfig

import (
	"fmt"
	"slices"
	"strings"
	"uuid"

	"holdfast/xen/hypervisor/xlcfg"
)

// Relocation is what changes in the configuration of a guest that gets new disks.
type Relocation struct {
	Name        string
	Disks       []Disk // with Name and Target, in the order of the configuration
	NewIdentity bool   // it gets another UUID and other MAC addresses
}

func (x xl) Relocate(config string, r Relocation) (string, error) {
	if err := checkName(r.Name); err != nil {
		return "", err
	}
	c, err := xlcfg.Parse(config)
	if err != nil {
		return "", err
	}
	// Only the configuration from a backup has both the name and disks. An import has no disks yet.
	hasNameAlready := c.Text("name") == r.Name && slices.ContainsFunc(c.Disks(), func(d xlcfg.Disk) bool { return !d.CD })
	if err := checkNewName(r.Name); err != nil && !hasNameAlready {
		return "", err
	}
	disks, err := xlRelocatedDisks(c, r.Disks)
	if err != nil {
		return "", err
	}
	config = strings.TrimRight(config, "\n") + "\n" // the last setting of a name counts
	if c.Text("name") != r.Name {
		config = xlcfg.SetText(config, "name", r.Name)
	}
	if r.NewIdentity {
		vifs := slices.Clone(c["vif"])
		for i := range vifs {
			vifs[i] = xlcfg.SetOption(vifs[i], "mac", newMAC())
		}
		config += "uuid = " + xlcfg.Quote(uuid.NewV4().String()) + "\n" + xlList("vif", vifs)
	}
	if !slices.Equal(disks, c["disk"]) {
		config += xlList("disk", disks)
	}
	return x.Compact(config), nil
}

// xlRelocatedDisks returns the disks and CD drives of a configuration, with the disks on new targets.
func xlRelocatedDisks(c xlcfg.Config, targets []Disk) ([]string, error) {
	specs := slices.Clone(c["disk"])
	var have, want []string
	for i, d := range c.Disks() {
		if d.CD {
			continue
		}
		if n := len(have); n < len(targets) {
			d.Script = "" // it provided the old target
			specs[i] = d.On(targets[n].Target)
		}
		have = append(have, d.Device)
	}
	for _, t := range targets {
		if want = append(want, t.Name); have == nil {
			specs = append(specs, xlcfg.Disk{Device: t.Name}.On(t.Target))
		}
	}
	if have != nil && !slices.Equal(have, want) {
		return nil, fmt.Errorf("the configuration has the disks %s, and the data is for %s", strings.Join(have, ", "), strings.Join(want, ", "))
	}
	return specs, nil
}
