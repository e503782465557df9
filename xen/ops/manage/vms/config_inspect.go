package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
	"holdfast/xen/disk"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/protect"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// storedConfigs is what the pool's log says about the configuration of a VM, copied for use outside the loop.
type storedConfigs struct {
	vm         pool.Config
	definition hypervisor.Definition
	pending    node.PendingConfig
	hasPending bool
	revisions  [2]uint64 // of both documents

	bridges   map[model.NodeID]map[string]string // see node.RecoverySettings
	protected []hypervisor.Definition            // see protectedHere
	reachable model.NodeSet
}

func (m *Commands) storedConfigs(id model.VMID) storedConfigs {
	n := m.node
	s := storedConfigs{
		vm: n.Pool().VM(id), revisions: m.configRevisions(id),
		bridges: n.RecoverySettings(id).Bridges, protected: m.ProtectedHere(), reachable: m.Heard(),
	}
	s.definition, _ = n.Definition(id)
	s.pending, s.hasPending = n.PendingConfig(id)
	return s
}

func (m *Commands) configRevisions(id model.VMID) [2]uint64 {
	return [2]uint64{m.DefinitionRevision(id), m.node.Pool().Document(node.PendingConfigKey(id)).Revision}
}

// revision identifies both documents for a client.
func (s *storedConfigs) revision() string {
	return fmt.Sprintf("%d.%d", s.revisions[0], s.revisions[1])
}

// stillStored reports whether what was read earlier still describes a VM.
func (m *Commands) stillStored(s storedConfigs, id model.VMID) bool {
	now := m.node.Pool().VM(id)
	return s.vm.VM == id && s.revisions == m.configRevisions(id) && s.vm.Hosts() == now.Hosts()
}

// reconfiguration is a change of a VM's configuration, with what the hosts have said about it.
type reconfiguration struct {
	storedConfigs
	next node.PendingConfig
	// before and after are the present and the next definition.
	before, after *guestconfig.Spec
	changes       []string // for people; empty: both mean the same, and the fields below are not set
	removed       []hypervisor.Disk

	hosts admission.Survey
	homes map[model.NodeID]cluster.HomeState
}

// changesDisks reports whether the mirrored disks differ.
func (c *reconfiguration) changesDisks() bool {
	return !slices.Equal(c.before.DiskNames(), c.after.DiskNames())
}

// newDisc returns an ISO image that the change puts into a CD drive, or "".
func (c *reconfiguration) newDisc() string {
	for _, drive := range c.after.CDDrives {
		hadIt := slices.ContainsFunc(c.before.CDDrives, func(old guestconfig.Disk) bool { return old.Target == drive.Target })
		if !hadIt && guestconfig.CheckDiscPath(drive.Target) == nil {
			return drive.Target
		}
	}
	return ""
}

// neededHomes returns the hosts that have to release the VM before it can get the change.
func (c *reconfiguration) neededHomes() model.NodeSet {
	if c.changesDisks() {
		return c.vm.Homes
	}
	return model.Nodes(c.vm.Primary)
}

// inspectChange returns the definition that a VM would get, or why it cannot have that on any host. It may open devices, and it
// asks the VM's hosts, so it must not be called in the loop.
func (m *Commands) inspectChange(ctx context.Context, s storedConfigs, next node.PendingConfig) (c *reconfiguration, err error) {
	c, t := &reconfiguration{storedConfigs: s, next: next}, m.cfg.Toolstack
	if c.before, err = t.Parse(s.definition); err != nil {
		return nil, err
	}
	if next.Config == s.definition.Config {
		return c, nil
	}
	if c.after, err = guestconfig.ParseNew(t, s.definition.Name, next.Config); err != nil {
		return nil, err
	}
	if c.changes = guestconfig.Changes(t, c.before, c.after); len(c.changes) == 0 {
		return c, nil
	}
	c.next.Changes = c.changes
	c.after.Definition = s.definition
	c.after.Definition.Config = next.Config
	if err := cmp.Or(c.after.CheckSize(c.before), checkNICsDiffer(c.after), m.inspectDiskChanges(c)); err != nil {
		return nil, err
	}
	if c.hosts, err = m.surveyChange(ctx, c); err != nil {
		return nil, err
	}
	c.homes = m.cfg.Inventory.AskHomes(ctx, &s.vm, s.vm.Homes&s.reachable, false)
	return c, nil
}

// surveyChange asks each host of a VM about the next configuration, with the names that the bridges have there.
func (m *Commands) surveyChange(ctx context.Context, c *reconfiguration) (admission.Survey, error) {
	hosts, byConfig := admission.Survey{}, map[string]admission.Survey{}
	for id := range c.vm.Hosts().All() {
		config := m.cfg.Toolstack.RenameBridges(c.after.Definition, c.bridges[id]).Config
		if byConfig[config] == nil {
			answers, err := m.admission.Survey(ctx, "", config) // without a VM's name it is about this very configuration
			if err != nil {
				return nil, err
			}
			byConfig[config] = answers
		}
		if machine, answered := byConfig[config][id]; answered {
			hosts[id] = machine
		}
	}
	return hosts, nil
}

func checkNICsDiffer(spec *guestconfig.Spec) error {
	for i, nic := range spec.NICs {
		if slices.ContainsFunc(spec.NICs[:i], func(other guestconfig.NIC) bool { return other.MAC == nic.MAC || other.ID == nic.ID }) {
			return fmt.Errorf("NIC %d (%s) would have the number or the MAC address of another one", nic.ID, nic.MAC)
		}
	}
	return nil
}

// blankTarget stands in a configuration for a disk that is a file of Holdfast's own on every host. Like the target of any mirrored
// disk, it is replaced whenever a domain is created.
func blankTarget(vm, name string) string { return "/dev/holdfast/" + url.PathEscape(vm) + "/" + name }

// inspectDiskChanges completes the next definition with its disks.
func (m *Commands) inspectDiskChanges(c *reconfiguration) (err error) {
	vm, present := c.definition.Name, c.definition.Disks
	switch {
	case c.definition.Shared != nil && !slices.EqualFunc(c.before.Disks, c.after.Disks, protect.SameSharedDisk):
		return fmt.Errorf("%s is on shared storage, so its disks cannot change. Forget the VM, and protect it again", vm)
	case present == nil && !sameTargets(c.before, c.after):
		return fmt.Errorf("the pool mirrors no disk of %s, so it cannot change them. Forget the VM, and protect it again", vm)
	case present == nil:
		return nil
	case len(c.after.Disks) > protect.MaxDisks:
		return fmt.Errorf("%s would have %d disks, and Holdfast mirrors at most %d", vm, len(c.after.Disks), protect.MaxDisks)
	}
	known := c.next.Added
	c.next.Added = nil
	for i, d := range c.after.Disks {
		if err := m.inspectDisk(c, d, i, known); err != nil {
			return fmt.Errorf("disk %s of %s: %w", d.Name, vm, err)
		}
	}
	before, after := c.before.DiskNames(), c.after.DiskNames()
	if c.after.Definition.Disks, err = volume.Reshape(present, before, after, c.next.Added, c.next.Suffix); err != nil {
		return err
	}
	for i, d := range present.All() {
		if d.Name = before[i]; !slices.Contains(after, d.Name) {
			c.removed = append(c.removed, d)
		}
	}
	return nil
}

func sameTargets(a, b *guestconfig.Spec) bool {
	return slices.EqualFunc(a.Disks, b.Disks, func(a, b guestconfig.Disk) bool { return a.Name == b.Name && a.Target == b.Target })
}

// inspectDisk checks the ith disk of the next configuration, and adds a new one to c.next.Added. known are the new disks whose size
// is known from the command or from an earlier one.
func (m *Commands) inspectDisk(c *reconfiguration, d guestconfig.Disk, i int, known []hypervisor.Disk) error {
	if slices.Contains(c.after.DiskNames()[:i], d.Name) {
		return errors.New("the VM already has a disk of that name")
	}
	if err := d.Check(); err != nil {
		return err
	}
	if at := slices.Index(c.before.DiskNames(), d.Name); at >= 0 {
		if old := c.before.Disks[at]; old.Target != d.Target {
			return fmt.Errorf("it is on %s until the VM has been started without it. Give the new disk another name", old.Target)
		}
		return nil
	}
	if err := c.after.CheckNewDisk(d.Name); err != nil {
		return err
	}
	var added hypervisor.Disk
	if at := slices.IndexFunc(known, func(k hypervisor.Disk) bool { return k.Name == d.Name }); at >= 0 {
		added = known[at]
	}
	switch owner, path := OwnerOf(added); {
	case added.Size != 0 && owner == model.NoNode && d.Target == blankTarget(c.definition.Name, d.Name):
		added.Properties = hypervisor.DiskProperties{SectorSize: disk.Sector, Discard: !d.ReadOnly && !d.NoDiscard}
	case owner != m.node.Self() && path == d.Target: // its own host looks at it again when the VM starts
	default:
		present, err := m.inspectDevice(c, d)
		if err != nil {
			return err
		}
		if path == d.Target && added.Identity != "" && added.Identity != present.Identity {
			return fmt.Errorf("%s is not the device that was added. Discard the pending changes, and add the disk again", path)
		}
		added = present
	}
	c.next.Added = append(c.next.Added, added)
	return nil
}

// OwnerOf returns the host on whose own device a disk is, and that device. Any other host has the disk in a file of Holdfast's.
func OwnerOf(d hypervisor.Disk) (model.NodeID, string) {
	for host, path := range d.Devices { // there is at most one
		return host, path
	}
	return model.NoNode, ""
}

// inspectDevice returns a new disk that has its data on a device of this host.
func (m *Commands) inspectDevice(c *reconfiguration, d guestconfig.Disk) (added hypervisor.Disk, err error) {
	self, present := m.node.Self(), c.definition.Disks.All()
	if c.vm.Primary != self {
		return added, errors.New("a device can only be added on the host where the VM runs. Run this command there, or add a blank disk")
	}
	for _, other := range present {
		if owner, _ := OwnerOf(other); owner != model.NoNode && owner != self { // forget hands all of them back on one host
			return added, errors.New("the VM's own devices are on another host. Migrate the VM and add a device there, or add a blank disk")
		}
	}
	added, err = m.InspectUnused(d, slices.Concat(present, c.next.Added), c.protected)
	if err != nil {
		return added, err
	}
	described := &hypervisor.Disks{Disk: added}
	err = m.cfg.Volumes.Describe(c.definition.Name, &guestconfig.Spec{Disks: []guestconfig.Disk{d}}, nil, described)
	return described.Disk, err
}
