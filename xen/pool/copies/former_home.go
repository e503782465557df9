package copies

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/runner"
	"holdfast/xen/pool/cluster"
)

// recompareAfter is how long a former home's copy counts as obsolete. That result is not final, because the record of a guest that was
// just fenced may still have been on its way to the disk.
const recompareAfter = 10 * time.Second

// formerHome is a VM that has failed over, and whose copy here waits for the fail-back.
type formerHome struct {
	vm    pool.Config
	heard model.NodeSet
}

// formerHomes returns the VMs whose copies are due for a comparison. It is for the loop.
func (k *Keeper) formerHomes() (due []formerHome) {
	if !k.node.Decides() { // without quorum the log may be behind
		return nil
	}
	for _, c := range k.node.Pool().VMs() {
		if k.node.Engine().AwaitsComparison(c.VM) && k.node.Uptime() >= k.recompareAt[c.VM] {
			heard, _ := k.node.Reach()
			due = append(due, formerHome{c, heard})
		}
	}
	return due
}

// compareFormerHome tells the engine if the copy here has writes that neither the VM nor its other former home has.
func (k *Keeper) compareFormerHome(f *formerHome) error {
	ctx, cancel := context.WithTimeout(k.node.Context(), cluster.CallTimeout)
	defer cancel()
	source, err := k.wholeRecord(ctx, f.vm.VM, f.vm.InSync&f.heard)
	if source == nil {
		return err
	}
	self := k.node.Self()
	own, err := k.Contents(ctx, self, f.vm.VM)
	if err != nil {
		return err
	}
	// If the other former home does not answer, nothing shows that it has the writes too, so they are reported here.
	other, _ := k.wholeRecord(ctx, f.vm.VM, model.Nodes(f.vm.Recovery)&f.heard)
	return k.node.Do(func() {
		switch runner.CompareFormerHome(&f.vm, self, own.Record, source, other) {
		case runner.ComparisonObsolete:
			k.recompareAt[f.vm.VM] = k.node.Uptime() + recompareAfter
		case runner.ComparisonDiverged:
			k.node.Step(&model.Event{Kind: model.EventKept, VM: f.vm.VM, Gen: f.vm.Gen})
		case runner.ComparisonPending, runner.ComparisonCovered: // the other copy can be discarded at any time
		}
	})
}

// wholeRecord returns the record of the first whole copy of a VM on some hosts, or nil.
func (k *Keeper) wholeRecord(ctx context.Context, vm model.VMID, hosts model.NodeSet) (_ *model.CopyRecord, failures error) {
	for host := range hosts.All() {
		contents, err := k.Contents(ctx, host, vm)
		if isWhole(&contents) {
			return contents.Record, nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, failures
}
