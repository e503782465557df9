package manage

import (
	"context"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/replace"
)

// core is what all commands share: the parts of the daemon, and questions to the pool's state. plan.go adds the beginnings of plans,
// and refusal.go the wording of refusals. It has no state of its own.
type core struct {
	cfg  Config
	node *node.Node

	replacer *replace.Runner
}

// inLoop returns the result of a function that runs in the loop.
func inLoop[T any](n *node.Node, f func() T) (T, error) {
	var result, zero T
	if err := n.Do(func() { result = f() }); err != nil {
		return zero, err
	}
	return result, nil
}

// heard returns the members that this one hears, including itself.
func (m *core) heard() model.NodeSet {
	heard, _ := m.node.Reach()
	return heard
}

// whileRunning returns a context that also ends with the daemon, and then has the cause node.ErrStopping.
func (m *core) whileRunning(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(m.node.Context(), func() { cancel(node.ErrStopping) })
	return ctx, func() { stop(); cancel(nil) }
}

func (m *core) vmNames() (names []string) {
	for _, c := range m.node.Pool().VMs() {
		names = append(names, m.node.VMName(c.VM))
	}
	return names
}

// storedConfig returns the configuration of a VM of the pool, or "". It must not be called in the loop.
func (m *core) storedConfig(vm string) (string, error) {
	return inLoop(m.node, func() string {
		definition, _ := m.node.Definition(m.node.FindVM(vm))
		return definition.Config
	})
}

func (m *core) hasVolume(id model.VMID) bool {
	v := m.cfg.Guests.Get(id)
	return v != nil && v.Volume() != nil
}

func (m *core) definitionRevision(id model.VMID) uint64 {
	return m.node.Pool().Document(model.DocumentKey{VM: id, Number: node.DocumentDefinition}).Revision
}

// protectedHere returns the definitions of the VMs that may have data on devices of this host. A host that is no home can have a
// recovery copy there, or a copy that is not deleted yet.
func (m *core) protectedHere() (all []hypervisor.Definition) {
	for _, c := range m.node.Pool().VMs() {
		if definition, known := m.node.Definition(c.VM); known && (definition.Disks != nil || c.Homes.Has(m.node.Self())) {
			all = append(all, definition)
		}
	}
	return all
}

// usableInSync returns the hosts whose copy of a VM counts as in sync, and which have not reported that it cannot be used.
func (m *core) usableInSync(c *pool.Config) (hosts model.NodeSet) {
	for id := range c.InSync.All() {
		if m.cfg.Inventory.Broken(id)[m.node.VMName(c.VM)] == "" {
			hosts = hosts.With(id)
		}
	}
	return hosts
}
