package pool

import (
	"fmt"

	"holdfast/engine/model"
)

// Members are the pool's members. Hosts run VMs and hold disks. Witness, or NoNode, only votes.
//
// Leaving are the hosts that were told to give up what they hold. They get no new copies, and are hosts until they keep
// nothing of a VM. VMs run elsewhere than on hosts in Maintenance, if they can. These hosts keep their copies and get
// no new ones. Retained are the leaving hosts that stay until they are dismissed, because their data may still be needed.
type Members struct {
	Hosts       model.NodeSet
	Witness     model.NodeID
	Leaving     model.NodeSet
	Maintenance model.NodeSet
	Retained    model.NodeSet
}

// All returns every member.
func (m Members) All() model.NodeSet { return m.Hosts.With(m.Witness) }

// Staying returns the hosts that are not about to leave.
func (m Members) Staying() model.NodeSet { return m.Hosts &^ m.Leaving }

// mayHost returns why a VM cannot have a new copy on one of the nodes, or nil.
func (m Members) mayHost(nodes model.NodeSet) error {
	switch {
	case nodes&^m.Hosts != 0:
		return fmt.Errorf("%w: %v of %v", ErrHomes, nodes, m.Hosts)
	case nodes&m.Leaving != 0:
		return fmt.Errorf("%w: %v", ErrLeaving, nodes&m.Leaving)
	case nodes&m.Maintenance != 0:
		return fmt.Errorf("%w: %v", ErrMaintenance, nodes&m.Maintenance)
	}
	return nil
}

// mayRecover returns why a VM cannot have the recovery copy that cmd asks for, or nil.
func (m Members) mayRecover(c Config, change Change) error {
	host := change.addedHost()
	switch {
	case !m.Hosts.Has(host):
		return fmt.Errorf("%w: node %d of %v", ErrMember, host, m.Hosts)
	case c.Homes&m.Leaving != 0 && !change.Relaxed:
		return fmt.Errorf("%w: home %v", ErrLeaving, c.Homes&m.Leaving)
	case host == c.Recovery:
		return nil // it gets no new copy
	}
	return m.mayHost(model.Nodes(host))
}

// CheckMembers returns the members that cmd makes of m in a pool with these VMs, or why it must be refused: one of the
// errors at Check. It decides about the changes that are not for a VM. Those that are not about members leave m as it
// is.
func CheckMembers(m Members, vms []Config, change Change) (Members, error) {
	next, err := membership(m, vms, change)
	if err != nil {
		return m, fmt.Errorf("%v of member %d by member %d: %w", change.Kind, change.Node, change.By, err)
	}
	return next, nil
}

func membership(m Members, vms []Config, change Change) (Members, error) {
	switch change.Kind {
	case KindOverride:
		if !m.All().Has(change.By) || !m.All().Has(change.Node) || change.Expect > model.MaxEra {
			return m, ErrMember
		}
		for i := range vms {
			if era := vms[i].Gen.Era(); change.Expect != 0 && uint64(change.Expect) <= era {
				return m, fmt.Errorf("%w: era %d after era %d", ErrStale, change.Expect, era)
			}
		}
		return m, nil
	case KindRenew:
		if !m.Hosts.Has(change.By) {
			return m, ErrProposer
		}
		return m, nil
	case KindFault, KindRetire, KindClear, KindRepair:
		return m, checkPart(m, change)
	case KindWitness:
		return witness(m, change)
	case KindJoin:
		return join(m, change)
	case KindLeave:
		return leave(m, vms, change)
	case KindMaintain:
		return maintain(m, change)
	default:
		return m, fmt.Errorf("%w: %v", ErrMember, change.Kind)
	}
}

func join(m Members, change Change) (Members, error) {
	switch {
	case !m.All().Has(change.By):
		return m, ErrProposer
	case !validNode(change.Node):
		return m, ErrMember
	case m.Leaving.Has(change.Node):
		m.Leaving = m.Leaving.Without(change.Node)
		m.Retained = m.Retained.Without(change.Node)
		return m, nil
	case m.All().Has(change.Node):
		return m, ErrIsMember
	case m.Hosts.Len() >= MaxHosts:
		return m, ErrPoolSize
	}
	m.Hosts = m.Hosts.With(change.Node)
	return m, nil
}

// witness lets a member come or go that only votes.
func witness(m Members, change Change) (Members, error) {
	switch {
	case !m.All().Has(change.By):
		return m, ErrProposer
	case !validNode(change.Node):
		return m, ErrMember
	case change.Override && m.Witness != change.Node:
		return m, fmt.Errorf("%w: the witness is %d", ErrMember, m.Witness)
	case change.Override:
		m.Witness = model.NoNode
		return m, nil
	case m.All().Has(change.Node):
		return m, ErrIsMember
	case m.Witness != model.NoNode:
		return m, fmt.Errorf("%w: %d", ErrWitness, m.Witness)
	}
	m.Witness = change.Node
	return m, nil
}

func leave(m Members, vms []Config, change Change) (Members, error) {
	switch {
	case !m.All().Has(change.By):
		return m, ErrProposer
	case !m.Hosts.Has(change.Node):
		return m, ErrMember
	case change.Dismisses():
		return dismiss(m, vms, change.Node)
	case m.Leaving.Has(change.Node):
		return m, ErrLeaving
	case m.Staying().Without(change.Node).Len() < MinHosts:
		return m, fmt.Errorf("%w: %v would stay", ErrPoolSize, m.Staying().Without(change.Node))
	}
	for i := range vms {
		if vms[i].Shared && vms[i].Homes.Has(change.Node) {
			return m, fmt.Errorf("%w: it is a home of VM %d, which has to be given another one first", ErrShared, vms[i].VM)
		}
		if vms[i].InSync == model.Nodes(change.Node) {
			return m, fmt.Errorf("%w of VM %d; wait until the VM is protected", ErrOnlyCopy, vms[i].VM)
		}
		if err := mayRelease(&vms[i], change); err != nil {
			return m, fmt.Errorf("%w: VM %d", err, vms[i].VM)
		}
	}
	m.Leaving = m.Leaving.With(change.Node)
	if change.KeepCopy {
		m.Retained = m.Retained.With(change.Node)
	}
	return m, nil
}

// mayRelease returns why a VM's recovery copy keeps a host from leaving, or nil. Only homes are replaced without an operator.
func mayRelease(c *Config, change Change) error {
	switch {
	case c.Former.Has(change.Node):
		return ErrFormerHome
	case c.Recovery == change.Node:
		return ErrRecoveryHost
	case c.KeepsHomes() && c.Homes.Has(change.Node) && !change.Relaxed:
		return ErrKeepsHomes
	}
	return nil
}

func maintain(m Members, change Change) (Members, error) {
	switch {
	case !m.All().Has(change.By):
		return m, ErrProposer
	case !m.Hosts.Has(change.Node):
		return m, ErrMember
	case m.Maintenance.Has(change.Node) != change.Override:
		return m, fmt.Errorf("%w: %v", ErrMaintenance, m.Maintenance)
	}
	m.Maintenance ^= model.Nodes(change.Node)
	return m, nil
}

// release lets the hosts go that are leaving and hold nothing any more.
func (s *State) release() {
	held := s.members.Retained
	for i := range s.vms {
		held |= s.vms[i].Hosts()
	}
	gone := s.members.Leaving &^ held
	s.members.Hosts &^= gone
	s.members.Leaving &^= gone
	s.members.Maintenance &^= gone
	for ; !gone.Empty(); gone = gone.Without(gone.First()) {
		s.forget(gone.First())
		s.rules.Forget(gone.First())
	}
}
