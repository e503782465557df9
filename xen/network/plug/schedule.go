package plug

import (
	"slices"

	"holdfast/xen/network/vlan"
)

// vlansPerTurn is how many used VLANs, and how many unused ones, a repeated announcement covers. One broadcast a second in each of
// 4,094 VLANs can trip a switch's storm control.
const vlansPerTurn = 32

// schedule decides in which VLANs a guest is announced on one uplink. The first announcement covers them all, because clients wait
// for it after a failover. The later ones only make up for a lost frame, so many VLANs take turns.
type schedule struct {
	// These are the ID of the last VLAN that has had its turn.
	first, used, unused uint16
}

// run announces the guest in the VLANs that are due. native is the VLAN of its untagged frames, and used has those in which it has
// sent. After an error the next run goes on with the first announcement, and does not repeat it.
func (s *schedule) run(vlans vlan.Set, native uint16, used map[uint16]bool, announce func(vlan.Member) error) error {
	for _, m := range s.due(vlans, native, used) {
		if err := announce(m); err != nil {
			return err
		}
		if m.ID > s.first {
			s.first = m.ID
		}
	}
	return nil
}

func (s *schedule) due(vlans vlan.Set, native uint16, used map[uint16]bool) (due vlan.Set) {
	if len(vlans) <= 2*vlansPerTurn {
		return vlans
	}
	var inUse, idle, unannounced vlan.Set
	for _, m := range vlans {
		switch {
		case m.ID > s.first:
			unannounced = append(unannounced, m)
		case m.ID == native:
			due = append(due, m)
		case used[m.ID]:
			inUse = append(inUse, m)
		default:
			idle = append(idle, m)
		}
	}
	return slices.Concat(due, takeTurn(inUse, &s.used), unannounced, takeTurn(idle, &s.unused))
}

// takeTurn returns the VLANs that follow the last one, and moves that on.
func takeTurn(vlans vlan.Set, last *uint16) vlan.Set {
	if len(vlans) <= vlansPerTurn {
		return vlans
	}
	start := max(slices.IndexFunc(vlans, func(m vlan.Member) bool { return m.ID > *last }), 0)
	turn := slices.Concat(vlans[start:], vlans[:start])[:vlansPerTurn]
	*last = turn[vlansPerTurn-1].ID
	return turn
}
