package placement

import (
	"cmp"
	"hash/crc32"
	"math"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/xen/pool/policyfile"
)

// Proposal is a change that a command is about to make. The zero Proposal is none.
type Proposal struct {
	// Policies replace those in the log, unless they are nil.
	Policies *policyfile.Policies
	// Capacities are newer measurements of some hosts, in MiB.
	Capacities map[model.NodeID]uint32
	// VM, unless it is 0, has this name and needs this much memory. It need not exist yet.
	VM        model.VMID
	Name      string
	MemoryMiB uint32
}

// View returns the pool with the rules that it has after a proposal.
func (c *Controller) View(p Proposal) policy.View {
	view := c.node.Pool().View()
	view.Rules = c.desired(p)
	return view
}

// desired returns the rules that follow from the documents. Every member with the same log gets the same.
func (c *Controller) desired(p Proposal) *policy.Rules {
	n, rules, policies := c.node, &policy.Rules{}, cmp.Or(p.Policies, c.Policies())
	sites := numbers{most: math.MaxUint8}
	for id := range n.Pool().Members().Hosts.All() {
		h := policies.Host(n.MemberName(id))
		memory := cmp.Or(h.MemoryMiB, p.Capacities[id], c.published(id).CapacityMiB)
		rules.Apply(id, 0, model.Policy{Kind: model.PolicyHost, Site: model.Site(sites.of(h.Site)), Memory: memory})
	}
	ids := map[string]model.VMID{}
	add := func(id model.VMID, name string, memory uint32) {
		ids[name] = id
		rules.Apply(model.NoNode, id, model.Policy{Kind: model.PolicyVM, Memory: memory, Sites: policies.VM(name).Second})
	}
	for _, v := range n.Pool().VMs() {
		add(v.VM, n.DefinedName(v.VM), c.cfg.Inventory.MemoryOf(v.VM))
	}
	if p.VM != 0 {
		add(p.VM, p.Name, p.MemoryMiB)
	}
	groups := numbers{most: math.MaxUint16}
	for _, s := range policies.Separations() {
		group := model.Policy{Kind: model.PolicyGroup, Group: model.GroupID(groups.of(s.String())), Apart: model.ApartPrimaries}
		if s.Copies {
			group.Apart = model.ApartHomes
		}
		rules.Apply(model.NoNode, 0, group)
		for _, name := range s.VMs {
			if id := ids[name]; id != 0 {
				rules.Apply(model.NoNode, id, model.Policy{Kind: model.PolicyMember, Group: group.Group, Member: true})
			}
		}
	}
	return rules
}

// numbers gives the engine's numbers to names. They come from a hash, so that a new name does not renumber the others. There must be
// fewer names than numbers.
type numbers struct {
	most  uint32
	names map[uint32]string
}

// of returns 0 for the empty name, and otherwise a number from 1 to most.
func (n *numbers) of(name string) uint32 {
	if name == "" {
		return 0
	}
	if n.names == nil {
		n.names = map[uint32]string{}
	}
	number := crc32.ChecksumIEEE([]byte(name))%n.most + 1
	for n.names[number] != "" && n.names[number] != name {
		number = number%n.most + 1
	}
	n.names[number] = name
	return number
}

// statements returns those that make one set of rules equal to another, as far as they are about some hosts and VMs. The rules of other
// VMs stay, because a command states them just before it creates the VM.
func statements(from, to *policy.Rules, hosts model.NodeSet, vms []model.VMID) (list []model.Command) {
	state := func(host model.NodeID, vm model.VMID, p model.Policy) {
		if !from.Stated(host, vm, p) {
			list = append(list, model.Command{Kind: model.CommandPolicy, Node: host, VM: vm, Policy: p})
		}
	}
	for id := range hosts.All() {
		state(id, 0, model.Policy{Kind: model.PolicyHost, Site: to.Host(id).Site, Memory: to.Host(id).Memory})
	}
	for _, g := range from.Groups { // first, because the number of groups is limited
		if to.Group(g.ID).Apart == model.ApartNot {
			state(model.NoNode, 0, model.Policy{Kind: model.PolicyGroup, Group: g.ID})
		}
	}
	for _, id := range vms {
		state(model.NoNode, id, model.Policy{Kind: model.PolicyVM, Memory: to.VM(id).Memory, Sites: to.VM(id).Sites})
	}
	for _, g := range to.Groups {
		state(model.NoNode, 0, model.Policy{Kind: model.PolicyGroup, Group: g.ID, Apart: g.Apart})
		for _, id := range from.Group(g.ID).VMs {
			if slices.Contains(vms, id) && !slices.Contains(g.VMs, id) {
				state(model.NoNode, id, model.Policy{Kind: model.PolicyMember, Group: g.ID})
			}
		}
		for _, id := range g.VMs {
			state(model.NoNode, id, model.Policy{Kind: model.PolicyMember, Group: g.ID, Member: true})
		}
	}
	return list
}
