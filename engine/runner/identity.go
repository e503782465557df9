package runner

import (
	"slices"
	"time"

	"holdfast/engine/model"
)

// Machine is what tells apart two machines that have the same member's key, such as a host and a clone of its system disk.
type Machine struct {
	// Boot changes each time the machine boots. It stays when only the daemon restarts.
	Boot string
	// Addresses are those in the machine's own configuration, by link.
	Addresses [model.NumLinks]string
}

// same reports whether both are one machine. A daemon may restart with an address more or less; a copy of a running VM
// has the boot of its original, but none of its addresses.
func (m Machine) same(other Machine) bool {
	if m.Boot != other.Boot {
		return false
	}
	for link, address := range m.Addresses {
		if address != "" && address == other.Addresses[link] {
			return true
		}
	}
	return m == other
}

// Verdict is the answer to a machine that claims to be a member.
type Verdict uint8

const (
	// Admit: the machine is the member.
	Admit Verdict = iota
	// Wait: another machine may still be the member. What this one sends is dropped for now.
	Wait
	// Refuse: this machine and the member's are both alive, so this one is a duplicate.
	Refuse
)

// rounds is how often the holder and a rival must be heard in turn, a quarter of the window apart at least, before the
// rival is refused. Once proves nothing: the last messages before a reboot may be delivered late.
const rounds = 4

// Identity decides which machine is one member of the pool. A runner keeps one for each peer, and asks it before the
// Node sees anything from that peer: the Node believes the highest incarnation, which a clone has.
//
// The machine that is admitted, the holder, stays the member for as long as it is heard. Another one takes over when the
// holder has been silent for the window, as after a reboot or a change of addresses. The machine at the addresses that
// the pool's log lists takes over at once from one that is elsewhere, so that all peers come to the same choice.
type Identity struct {
	window time.Duration
	holder Machine
	held   bool       // there is a holder
	heard  model.Time // when the holder was heard last; without one, when the runner began to listen
	rivals []rival
}

// rival is a machine that waits for the holder's place.
type rival struct {
	machine Machine
	heard   model.Time
	counted model.Time // when its present round began
	rounds  int
}

// NewIdentity returns the Identity of a peer of which nothing has been heard yet. window must be longer than the time
// between two heartbeats of that peer, and should be shorter than a reboot.
func NewIdentity(now model.Time, window time.Duration) *Identity {
	return &Identity{window: window, heard: now}
}

// Holder returns the machine that was admitted last, if there is one.
func (i *Identity) Holder() (m Machine, held bool) { return i.holder, i.held }

// Claim takes a sign of life from a machine that has the member's key. listed are the member's addresses in the pool's log.
func (i *Identity) Claim(now model.Time, m Machine, listed [model.NumLinks]string) Verdict {
	switch {
	case i.held && i.holder.same(m):
	case now.Sub(i.heard) >= i.window, m.Addresses == listed && (!i.held || i.holder.Addresses != listed):
		i.rivals = nil
	default:
		return i.contest(now, m)
	}
	i.holder, i.held, i.heard = m, true, now
	return Admit
}

// contest judges a machine that is not the holder, while the holder may be alive.
func (i *Identity) contest(now model.Time, m Machine) Verdict {
	i.rivals = slices.DeleteFunc(i.rivals, func(r rival) bool { return now.Sub(r.heard) > rounds*i.window })
	at := slices.IndexFunc(i.rivals, func(r rival) bool { return r.machine.same(m) })
	if at < 0 {
		i.rivals = append(i.rivals, rival{machine: m, heard: now, counted: now})
		return Wait
	}
	r := &i.rivals[at]
	r.heard = now
	if i.heard > r.counted && now.Sub(r.counted) >= i.window/rounds {
		r.counted, r.rounds = now, min(r.rounds+1, rounds)
	}
	if r.rounds < rounds {
		return Wait
	}
	return Refuse
}
