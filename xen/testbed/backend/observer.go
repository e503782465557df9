package backend

import (
	"encoding/json"
	"slices"
	"sync"

	"holdfast/engine"
	"holdfast/engine/dr"
	"holdfast/engine/model"
	enginepool "holdfast/engine/pool"
	"holdfast/sim"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// view is what one daemon knows of the pool, in the pool's numbers.
type view struct {
	applied   uint64
	leader    model.NodeID
	voters    model.NodeSet
	members   model.NodeSet
	troubled  bool   // something is out of service
	unsettled string // see scenarios.Pool.MembersUnsettled

	covered  []model.VMID // the VMs with a recovery copy
	shipping []model.VMID // those among them that run here, and whose copy follows the guest
}

// update reads the engine, and reports whether that has applied more of the log.
func (v *view) update(n *engine.Node, votersWanted int) bool {
	state, voters := n.Pool(), n.Voters()
	v.leader, v.shipping = n.Leader(), nil
	for _, id := range v.covered {
		if point, ok := n.RecoveryPoint(id); ok && point.State == dr.Shipping {
			v.shipping = append(v.shipping, id)
		}
	}
	if state.Applied() == v.applied && voters == v.voters {
		return false
	}
	v.applied, v.voters, v.members, v.troubled = state.Applied(), voters, state.Members().All(), state.Troubled()
	v.unsettled = sim.MembersUnsettled(state, voters, votersWanted, func(id model.VMID) string { return nameOf(state, id) })
	v.covered = nil
	for _, c := range state.VMs() {
		if c.Recovery != model.NoNode {
			v.covered = append(v.covered, c.VM)
		}
	}
	return true
}

// nameOf returns the name in a VM's definition.
func nameOf(state *enginepool.State, id model.VMID) string {
	var d hypervisor.Definition
	if json.Unmarshal([]byte(state.Document(model.DocumentKey{VM: id, Number: node.DocumentDefinition}).Data), &d) != nil {
		return ""
	}
	return d.Name
}

// observer collects what all daemons decide and say, in the pool's numbers. Any goroutine may call it.
type observer struct {
	now func() model.Time

	mu            sync.Mutex
	applied       uint64        // the most that a member has
	members, left model.NodeSet // at that point of the log
	names         map[model.VMID]string
	changes       map[string][]sim.Change
	notices       []sim.Notice // Member is the script's number
}

func newObserver(now func() model.Time) *observer {
	return &observer{now: now, names: map[model.VMID]string{}, changes: map[string][]sim.Change{}}
}

// learn notes the configurations that no member had applied before.
func (o *observer) learn(state *enginepool.State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state.Applied() > o.applied {
		now := state.Members().All()
		o.applied, o.members, o.left = state.Applied(), now, (o.left|o.members)&^now
	}
	for _, c := range state.VMs() {
		if o.names[c.VM] == "" {
			o.names[c.VM] = nameOf(state, c.VM)
		}
		name := o.names[c.VM]
		sameOrNewer := func(seen sim.Change) bool { return seen.Config.VM == c.VM && seen.Config.Gen >= c.Gen }
		if !slices.ContainsFunc(o.changes[name], sameOrNewer) {
			o.changes[name] = append(o.changes[name], sim.Change{At: o.now(), Config: c})
		}
	}
}

// hasLeft reports whether the pool has removed a member. That is known even while nobody leads its log.
func (o *observer) hasLeft(id model.NodeID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.left.Has(id)
}

// newest returns a VM's newest configuration; the zero one if it has none.
func (o *observer) newest(name string) enginepool.Config {
	o.mu.Lock()
	defer o.mu.Unlock()
	if changes := o.changes[name]; len(changes) > 0 {
		return changes[len(changes)-1].Config
	}
	return enginepool.Config{}
}

func (o *observer) name(id model.VMID) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.names[id]
}

func (o *observer) notice(by model.NodeID, n model.Notice) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.notices = append(o.notices, sim.Notice{At: o.now(), Member: by, Notice: n})
}

// refusedSince reports whether a member's engine has refused a command since a time.
func (o *observer) refusedSince(by model.NodeID, since model.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.ContainsFunc(o.notices, func(n sim.Notice) bool {
		return n.At >= since && n.Member == by && n.Kind == model.NoticeRefused && n.Command != 0
	})
}

// hadRival reports whether a VM was started in a history that an override had made void before.
func (o *observer) hadRival(vm model.VMID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	overridden := false
	return slices.ContainsFunc(o.notices, func(n sim.Notice) bool {
		overridden = overridden || n.Kind == model.NoticeOverride && n.VM == 0
		return overridden && n.VM == vm && n.Kind == model.NoticeStarted && n.Gen.Era() == 0
	})
}

func (o *observer) allNotices() []sim.Notice {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.notices)
}

func (o *observer) allChanges(name string) []sim.Change {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.changes[name])
}
