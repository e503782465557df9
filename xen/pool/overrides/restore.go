package overrides

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// Without an override, a member's committed log is replaced only if a host that was restored from an image has regained quorum
// undetected. That undoes decisions as an override does, but the new log does not say where it departs from the old one. It may also
// arrive entry by entry, so the states are compared only when this member has caught up.

// reportRestore notes what such a restore has changed, if a replaced state still waits for its comparison. It is not for the loop.
func (t *Tracker) reportRestore() error {
	var caughtUp *pool.State
	err := t.node.Do(func() {
		if t.own.Replaced != nil && t.node.Decides() {
			caughtUp = t.node.Pool()
		}
	})
	if caughtUp == nil {
		return err
	}
	if err := t.node.CatchUp(t.node.Context()); err != nil {
		return err
	}
	return t.node.Do(func() {
		if t.node.Pool() != caughtUp { // the log may have been emptied again
			return
		}
		if void := t.storedState(); void != nil {
			t.keepRevocations(void)
			t.own.Changes = slices.Concat(t.own.Changes, published(void), compareAfterRestore(void, t.node.Pool(), t.node.Self()))
			t.forgetStoredState()
		}
	})
}

// compareAfterRestore is compare for two states that no override separates.
func compareAfterRestore(void, valid *pool.State, reporter model.NodeID) []Change {
	fork := earliestFork(void, valid)
	changes := compare(void, valid, fork, reporter)
	for _, vm := range void.VMs() {
		if outdated := outdatedCopies(vm, valid.VM(vm.VM), reporter); !outdated.Empty() && valid.Past(vm.VM) == void.Past(vm.VM) {
			changes = addLostWrites(changes, void, vm, outdated, reporter)
		}
	}
	if accessDiffers(void, valid, fork) {
		var c *Change
		changes, c = findRollback(changes, 0, thePool, model.Gen(void.Applied()), reporter)
		c.Undone = append(c.Undone, "a change of users or passwords, unless an event says that it was repeated")
	}
	for i := range changes {
		changes[i].Override, changes[i].Restored = void.Applied(), true
	}
	return changes
}

// earliestFork returns the lowest index from which the logs of two states can differ. It follows the last document that both have.
func earliestFork(void, valid *pool.State) uint64 {
	barrier := model.DocumentKey{Number: node.DocumentImportBarrier} // it is always empty, so two logs may have it at one index by chance
	var common uint64
	for _, d := range void.Documents() {
		if d.DocumentKey != barrier && d == valid.Document(d.DocumentKey) {
			common = max(common, d.Revision)
		}
	}
	return min(common+1, void.Applied())
}

// outdatedCopies returns the copies that count as in sync again, and may still lack the writes that they had missed. A resync takes a
// generation, and leaves its source in sync. That proves nothing if the host with those writes is the restored one, whose records no
// longer show them. The reporter can rule that out only for itself.
func outdatedCopies(before, after pool.Config, reporter model.NodeID) model.NodeSet {
	if after.Gen > before.Gen && (after.InSync & before.InSync).Has(reporter) {
		return 0
	}
	return after.InSync &^ before.InSync
}

// addLostWrites adds to a VM's change the writes that some copies lack, and where they were. The restored host may not find them itself:
// it does not recognize a device that is newer than its image, unless that has an identity. The image may also have replaced them, so the
// hosts of the other copies are noted too.
func addLostWrites(changes []Change, void *pool.State, vm pool.Config, outdated model.NodeSet, reporter model.NodeID) []Change {
	name := definitionOf(void, vm.VM).Name
	if node.ProbeName.MatchString(name) {
		return changes
	}
	changes, c := findRollback(changes, vm.VM, name, vm.Gen, reporter)
	for host := range outdated.All() {
		if words := writesLackedBy(host); !slices.Contains(c.Undone, words) {
			c.Undone = append(c.Undone, words)
		}
	}
	data := describeDropped(void, vm, nil)
	c.Hosts, c.Newest, c.Devices = data.Hosts&^outdated, data.Newest, data.Devices
	return changes
}

// findRollback returns the rollback of a VM in a list, to which it adds one if there is none.
func findRollback(changes []Change, vm model.VMID, name string, gen model.Gen, reporter model.NodeID) ([]Change, *Change) {
	i := slices.IndexFunc(changes, func(c Change) bool { return c.Kind == RolledBack && c.VM == vm })
	if i < 0 {
		i = len(changes)
		changes = append(changes, Change{Key: Key{Kind: RolledBack, VM: vm, Name: name}, Gen: gen, Reporters: model.Nodes(reporter)})
	}
	return changes, &changes[i]
}

// accessDiffers reports whether void may have a change of access that valid lacks. Revocations are repeated, but void has no record of
// those that an earlier release has made.
func accessDiffers(void, valid *pool.State, fork uint64) bool {
	return slices.ContainsFunc([]uint16{node.DocumentUsers, node.DocumentPasswords, node.DocumentAuthority}, func(number uint16) bool {
		key := model.DocumentKey{Number: number}
		return void.Document(key).Revision >= fork && void.Document(key).Data != valid.Document(key).Data
	})
}
