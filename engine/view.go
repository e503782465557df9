package engine

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/vm"
)

// PeerStatus is what a node sees of another member.
type PeerStatus struct {
	ID model.NodeID
	// Heard: it was heard in this incarnation, and is not suspected.
	Heard bool
	// Links are the networks that lead to it, Up those that work both ways; one bit each, 1<<model.LinkA1 the first.
	Links, Up uint8
	// Protocol is the newest version that it speaks. Below model.OldestProtocol it is refused, and never Heard.
	Protocol uint8
	// NIC: its own way to the guests' network works.
	NIC bool
	// Hears are the members that it hears itself, as it said last.
	Hears model.NodeSet
	// Far: it neither votes with this node nor shares a VM with it, so its silence is noticed Timing.Far times later.
	Far bool
	// Probation: it has just started, and takes no part in the control log until another member has confirmed its position.
	Probation bool
}

// Others returns what this node sees of the other members, in their order.
func (n *Node) Others() []PeerStatus {
	others := make([]PeerStatus, 0, len(n.others))
	for _, id := range n.others {
		p := &n.peers[id]
		s := PeerStatus{ID: id, Heard: !p.suspected && p.incarnation != 0, Links: p.present, Protocol: p.protocol, NIC: p.nic, Hears: p.hears}
		s.Far, s.Probation = !n.near.Has(id), p.probation
		for l := range p.links {
			if p.links[l].up && p.links[l].pace != 0 { // without a heartbeat it is only presumed
				s.Up |= 1 << l
			}
		}
		others = append(others, s)
	}
	return others
}

// Silence returns for how long no heartbeat of a member has come, on any link.
func (n *Node) Silence(id model.NodeID) time.Duration {
	var newest model.Time
	for l := range n.peers[id].links {
		newest = max(newest, n.peers[id].links[l].heardAt)
	}
	return n.now.Sub(newest)
}

// StreamWay returns the link for a copy of a guest's memory to a member. That is the second availability link, if that works, so
// that messages have the first one for themselves. Else it is the one that messages take.
func (n *Node) StreamWay(to model.NodeID, messages model.Link) model.Link {
	if p := &n.peers[to]; p.links[model.LinkA2].up && p.links[model.LinkA2].pace != 0 {
		return model.LinkA2
	}
	return messages
}

// Decides reports whether the pool can decide, as far as this node hears, so that what it knows of the pool is how things are.
func (n *Node) Decides() bool { return n.unreadableLog == nil && n.informed() }

// DecidesWithout reports whether the members that this node hears are a majority also when one of them is lost.
func (n *Node) DecidesWithout(lost model.NodeID) bool {
	voters := n.log.Voters()
	return n.Decides() && 2*(voters&n.hears()).Without(lost).Len() > voters.Len()
}

// CanVote reports whether this member would take part in an election or a decision now, if it is a voter.
func (n *Node) CanVote() bool {
	return n.unreadableLog == nil && !n.log.Probation() && !n.log.Amnesia()
}

// Pairing reports how a mirrored VM that runs on this host stands with its other home; see vm.VM.Pairing.
func (n *Node) Pairing(id model.VMID) (blocked, unable bool) {
	if t := n.vm(id); t != nil {
		return t.Pairing()
	}
	return false, false
}

// PartnerUnbootable reports whether a VM's other home has said that it fails to boot the VM, or that its toolstack has failed.
func (n *Node) PartnerUnbootable(id model.VMID) bool {
	t := n.vm(id)
	return t != nil && t.PartnerUnbootable()
}

// Rewound returns the identity of the disks from which a VM boots here, and the last generation in which they may have gone back in time.
// Both are 0 if the runner keeps no records.
func (n *Node) Rewound(id model.VMID) (origin uint64, in model.Gen) {
	if t := n.vm(id); t != nil {
		return t.Rewound()
	}
	return 0, 0
}

// Runs reports whether this host has the instance that runs the VM.
func (n *Node) Runs(vm model.VMID) bool {
	t := n.vm(vm)
	return t != nil && t.Runs()
}

// Moving returns how a VM that runs on this host is being moved, or 0. A hand-over at level ft is too brief to count.
func (n *Node) Moving(vm model.VMID) model.Move {
	if t := n.vm(vm); t != nil {
		return t.Moving()
	}
	return 0
}

// Judge returns why a command would be refused as things are now; CodeNone: this member sees nothing in its way. What only another host can know
// is left out of account.
func (n *Node) Judge(o *model.Command) (model.Code, string) {
	in := n.judge(o)
	return in.Code, in.Why
}

// Moot reports whether what a command asks for is so already. Such a command counts as done, whatever Judge has against it.
func (n *Node) Moot(o *model.Command) bool {
	change := n.changeFor(o)
	return n.Decides() && n.inEffect(&change)
}

func (n *Node) judge(o *model.Command) obstacle {
	switch { // these two are for when nobody can decide
	case o.Kind == model.CommandDeclareDead && n.hearsOf(o.Node):
		return stillHeard
	case o.Kind == model.CommandDeclareDead:
		return n.oldCopy()
	case o.Kind == model.CommandForceStart && o.ConsentOnly && (n.log.Probation() || n.lacksEntries()):
		return obstacle{}
	case o.Kind == model.CommandForceStart && o.Node == n.cfg.ID && (n.log.Probation() || !n.Decides() && n.lacksEntries()):
		return n.refuseStart(o.VM)
	}
	if !n.Decides() {
		return noQuorum
	}
	gen := n.pool.VM(o.VM).Gen
	if o.Expect != 0 && o.Expect != gen {
		return vm.Because(pool.ErrStale)
	}
	to, in := n.destination(o)
	change := n.changeFor(o)
	switch {
	case in != (obstacle{}):
		return in
	case to != n.cfg.ID && n.peers[to].suspected:
		return noAnswer
	case o.Kind == model.CommandDiscardCopy && to == n.cfg.ID:
		return n.refuseDiscard(o.VM)
	case o.Kind == model.CommandForceStart && !o.ConsentOnly && to == n.cfg.ID && n.refuseStart(o.VM) != none:
		return n.refuseStart(o.VM)
	case change.Kind == 0 && to == n.cfg.ID:
		return n.refuseMove(n.vm(o.VM), o)
	case change.Kind == 0 || change.Kind == pool.KindOverride:
		return obstacle{}
	case change.Kind == pool.KindCreate && o.Homes.Empty():
		change.Homes = model.Nodes(o.Node) // the other one is chosen later
		return vm.Because(n.pool.CheckResources(&change))
	case changesVM(change.Kind) || change.Kind == pool.KindForget:
		change.Expect = gen
	}
	change.Relaxed, change.Exclusive = n.pool.NeedsRelaxed(&change), true
	_, err := n.pool.Check(change)
	return vm.Because(err)
}

// Stalled returns for how long in all this node has found its own steps overdue. The ages that it reports leave that time out.
func (n *Node) Stalled() time.Duration { return time.Duration(n.stalled) }
