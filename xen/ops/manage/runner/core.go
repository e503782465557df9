package runner

import (
	"context"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/replace"
)

// Core is what all families of commands embed: questions to the pool's state. plan.go adds the beginnings of plans,
// and refusal.go the wording of refusals. It has no state of its own.
type Core struct {
	cfg  Config
	node *node.Node

	Replacer *replace.Runner
}

// InLoop returns the result of a function that runs in the loop.
func InLoop[T any](n *node.Node, f func() T) (T, error) {
	var result, zero T
	if err := n.Do(func() { result = f() }); err != nil {
		return zero, err
	}
	return result, nil
}

// Heard returns the members that this one hears, including itself.
func (m *Core) Heard() model.NodeSet {
	heard, _ := m.node.Reach()
	return heard
}

// WhileRunning returns a context that also ends with the daemon, and then has the cause node.ErrStopping.
func (m *Core) WhileRunning(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(m.node.Context(), func() { cancel(node.ErrStopping) })
	return ctx, func() { stop(); cancel(nil) }
}

func (m *Core) VMNames() (names []string) {
	for _, c := range m.node.Pool().VMs() {
		names = append(names, m.node.VMName(c.VM))
	}
	return names
}

// StoredConfig returns the configuration of a VM of the pool, or "". It must not be called in the loop.
func (m *Core) StoredConfig(vm string) (string, error) {
	return InLoop(m.node, func() string {
		definition, _ := m.node.Definition(m.node.FindVM(vm))
		return definition.Config
	})
}

func (m *Core) HasVolume(id model.VMID) bool {
	v := m.cfg.Guests.Get(id)
	return v != nil && v.Volume() != nil
}

func (m *Core) DefinitionRevision(id model.VMID) uint64 {
	return m.node.Pool().Document(model.DocumentKey{VM: id, Number: node.DocumentDefinition}).Revision
}

// ProtectedHere returns the definitions of the VMs that may have data on devices of this host. A host that is no home can have a
// recovery copy there, or a copy that is not deleted yet.
func (m *Core) ProtectedHere() (all []hypervisor.Definition) {
	for _, c := range m.node.Pool().VMs() {
		if definition, known := m.node.Definition(c.VM); known && (definition.Disks != nil || c.Homes.Has(m.node.Self())) {
			all = append(all, definition)
		}
	}
	return all
}

// UsableInSync returns the hosts whose copy of a VM counts as in sync, and which have not reported that it cannot be used.
func (m *Core) UsableInSync(c *pool.Config) (hosts model.NodeSet) {
	for id := range c.InSync.All() {
		if m.cfg.Inventory.Broken(id)[m.node.VMName(c.VM)] == "" {
			hosts = hosts.With(id)
		}
	}
	return hosts
}
