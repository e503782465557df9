package inventory

import (
	"context"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// The pool may choose any host for a VM's second copy, at any time and without an operator. So each host checks ahead of time, for all
// VMs that it has no copy of, what admission checks for a command.

// fitnessInterval is how often that is repeated. It reads a few files for each VM, and runs no toolstack command.
const fitnessInterval = time.Minute

// foreignVM is a VM of which this host has no copy.
type foreignVM struct {
	id         model.VMID
	definition hypervisor.Definition
	resumesOf  *guestconfig.Host // at level ft, its primary
}

// Unfit returns the VMs for whose second copy this host lacks something other than memory, in the order of their numbers.
func (inv *Inventory) Unfit() []model.VMID { return inv.unfit }

// OnChange sets a function that is called in the loop after Capacity or Unfit may have changed.
func (inv *Inventory) OnChange(f func()) { inv.changed = f }

// DiskSpaceNeeded returns how many bytes a host has to create for copies of a guest's disks.
func DiskSpaceNeeded(disks *hypervisor.Disks, host model.NodeID) (needed int64) {
	for _, d := range disks.All() {
		if d.Devices[host] == "" {
			needed += d.Size
		}
	}
	return needed
}

func (inv *Inventory) definitionDocument(id model.VMID) model.Document {
	return inv.node.Pool().Document(model.DocumentKey{VM: id, Number: node.DocumentDefinition})
}

// recheckFitness has the check repeated soon.
func (inv *Inventory) recheckFitness() {
	select {
	case inv.fitnessDue <- struct{}{}:
	default:
	}
}

func (inv *Inventory) foreignVMs() (all []foreignVM) {
	for _, c := range inv.node.Pool().VMs() {
		if c.Hosts().Has(inv.node.Self()) {
			continue
		}
		v := foreignVM{id: c.VM}
		if v.definition, _ = inv.node.Definition(c.VM); c.Level == model.LevelFT {
			v.resumesOf = new(inv.host(c.Primary))
		}
		all = append(all, v)
	}
	return all
}

// watchFitness keeps Unfit up to date until the node ends. It is not for the loop.
func (inv *Inventory) watchFitness() {
	n := inv.node
	var vms []foreignVM
	var self guestconfig.Host
	var balloons bool
	for n.Do(func() { vms, self, balloons = inv.foreignVMs(), inv.host(n.Self()), inv.balloons }) == nil {
		var unfit []model.VMID
		for _, v := range vms {
			if balloons || !inv.fits(n.Context(), v, self) {
				unfit = append(unfit, v.id)
			}
		}
		n.Post(func() {
			if !slices.Equal(unfit, inv.unfit) {
				inv.unfit = unfit
				inv.changed()
			}
		})
		n.Sleep(node.PollInterval) // many VMs may be added at once
		select {
		case <-inv.fitnessDue:
		case <-time.After(fitnessInterval):
		case <-n.Context().Done():
		}
	}
}

func (inv *Inventory) fits(ctx context.Context, v foreignVM, self guestconfig.Host) bool {
	spec, err := inv.cfg.Toolstack.Parse(v.definition)
	if err != nil || inv.prepare(ctx, v.definition) != nil {
		return false
	}
	// Only the primary knows the features of the running guest, and checks them before it chooses a host.
	if from := v.resumesOf; from != nil && spec.WithFeatures(spec.FeaturesOn(from.Release)).CheckResume(*from, self) != nil {
		return false
	}
	if s := inv.cfg.Screener; s != nil && s.Screen(v.definition) != nil {
		return false
	}
	if v.definition.Disks == nil {
		return true
	}
	room, err := inv.cfg.Volumes.Space().Room(inv.cfg.Volumes.Folder())
	return err != nil || device.Fits(DiskSpaceNeeded(v.definition.Disks, inv.node.Self()), room)
}
