package protect

import (
	"fmt"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/guestconfig"
)

// Candidate is what this host found out about a guest that an operator wants to protect. The errors are kept for the planner,
// because none of them matters if the pool turns out to have the VM already.
type Candidate struct {
	Spec    *guestconfig.Spec
	SpecErr error

	Domain    hypervisor.Domain // nil if the guest does not run here
	domainErr error

	LevelErr error // why the guest cannot have the level

	autostart    string // the file that makes the host start the guest at boot, if any
	autostartErr error

	Disks    *hypervisor.Disks // nil if it has none
	DisksErr error

	stale     string              // which data of a forgotten VM its disks lack; empty: none
	staleSeen []runner.StaleDisks // the list in which that was looked up
}

// inspectGuest parses the configuration in a protect command, and looks at the guest's domain. It returns nil if the command has no
// configuration. The hypervisor can stall, so it must not be called in the loop.
func (m *Commands) inspectGuest(r *v1.Protect, level model.Level) *Candidate {
	if r.Config == "" {
		return nil
	}
	c, h := &Candidate{}, m.cfg.Hypervisor
	if c.Spec, c.SpecErr = guestconfig.ParseNew(m.cfg.Toolstack, r.Vm, r.Config); c.SpecErr != nil || h == nil {
		return c
	}
	if c.Domain, c.domainErr = h.Find(r.Vm); c.Domain != nil {
		var traits hypervisor.Traits
		traits, c.domainErr = c.Domain.Traits()
		c.Spec.Running = &traits
	}
	c.LevelErr = c.Spec.Check(level)
	c.autostart, c.autostartErr = h.Boots(r.Vm)
	return c
}

// InspectCandidate is inspectGuest, and also looks at the disks that are to be mirrored.
func (m *Commands) InspectCandidate(r *v1.Protect, level model.Level) (*Candidate, error) {
	c := m.inspectGuest(r, level)
	if c == nil || c.SpecErr != nil || m.cfg.Hypervisor == nil || len(c.Spec.Disks) == 0 {
		return c, nil
	}
	var protected []hypervisor.Definition
	if err := m.node.Do(func() { protected, c.staleSeen = m.ProtectedHere(), m.StaleDisksHere() }); err != nil {
		return nil, err
	}
	if c.Disks, c.DisksErr = m.inspectDisks(c.Spec, protected); c.DisksErr == nil {
		c.stale = runner.DescribeStale(c.staleSeen, m.node.Self(), r.Vm, c.Disks.All())
		c.DisksErr = m.cfg.Volumes.Describe(r.Vm, c.Spec, c.Domain, c.Disks)
	}
	return c, nil
}

// MaxDisks is how many disks of one guest the pool mirrors.
const MaxDisks = 32

// inspectDisks opens the disks of a guest that has at least one, and returns them as its definition is to have them. protected are
// the VMs whose devices on this host are taken.
func (m *Commands) inspectDisks(spec *guestconfig.Spec, protected []hypervisor.Definition) (*hypervisor.Disks, error) {
	var all []hypervisor.Disk
	var total int64
	for _, d := range spec.Disks {
		one, err := m.InspectUnused(d, all, protected)
		if err != nil {
			return nil, fmt.Errorf("disk %s of %s: %w", d.Name, spec.Definition.Name, err)
		}
		total += one.Size
		all = append(all, one)
	}
	if len(all) > MaxDisks {
		return nil, fmt.Errorf("the VM %s has %d disks, and Holdfast mirrors at most %d", spec.Definition.Name, len(all), MaxDisks)
	}
	return &hypervisor.Disks{Disk: all[0], More: all[1:], Extent: m.cfg.Volumes.ExtentSize(total)}, nil
}
